package main

import (
	_ "embed"
	"fmt"
	"math"
	"strconv"
	"strings"
)

//go:embed sales.csv
var table string

// Sale has the features of a house and its price.
type Sale struct {
	// Features starts with the constant 1. The other features are standardized over all sales, so that one learning
	// rate suits all weights.
	Features []float64
	Price    float64
}

// residual returns by how much a linear model overestimates the price.
func (s Sale) residual(weights []float64) float64 {
	var estimate float64
	for i, feature := range s.Features {
		estimate += weights[i] * feature
	}
	return estimate - s.Price
}

// readSales reads the table, whose last column is the price.
func readSales() ([]Sale, error) {
	lines := strings.Fields(table)[1:]
	sales := make([]Sale, len(lines))
	for i, line := range lines {
		row := []float64{1}
		for field := range strings.SplitSeq(line, ",") {
			number, err := strconv.ParseFloat(field, 64)
			if err != nil {
				return nil, fmt.Errorf("read sale %d: %w", i+1, err)
			}
			row = append(row, number)
		}
		sales[i] = Sale{Features: row[:len(row)-1], Price: row[len(row)-1]}
	}
	for i := 1; i < len(sales[0].Features); i++ {
		standardize(sales, i)
	}
	return sales, nil
}

// standardize scales feature i to a mean of 0 and a standard deviation of 1.
func standardize(sales []Sale, i int) {
	var mean, squares float64
	for _, sale := range sales {
		mean += sale.Features[i] / float64(len(sales))
		squares += sale.Features[i] * sale.Features[i] / float64(len(sales))
	}
	for _, sale := range sales {
		sale.Features[i] = (sale.Features[i] - mean) / math.Sqrt(squares-mean*mean)
	}
}
