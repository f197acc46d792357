// Fractal has the Go task of a TypeScript web server. The task draws a strip of the Mandelbrot set. web/server.ts calls
// it through the stubs in web/fractal.ts. README.md says how to run the server.
package main

import (
	"context"
	"errors"
	"math"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen -ts web .

// View is the part of the plane that a picture shows.
type View struct {
	// X and Y are the coordinates of its centre.
	X, Y float64
	// Width is its width in the units of the plane.
	Width float64
	// Columns and Rows are its size in pixels.
	Columns, Rows int
}

// iterationsMax is the number of iterations after which a point that has not escaped counts as part of the set.
const iterationsMax = 400

// sizeMax is the maximum width and height of a picture in pixels.
const sizeMax = 4096

var errSize = errors.New("a picture must be 1 to 4096 pixels wide and high, and its view must have a positive width")

// Draw returns the rows in the range [from, to) of a picture, with one byte for each pixel. Points of the set are 0.
// Other points are lighter the sooner they escape.
//
//mobula:remote
func Draw(ctx context.Context, view View, from, to int) ([]byte, error) {
	if view.Columns < 1 || view.Columns > sizeMax || view.Rows < 1 || view.Rows > sizeMax || !(view.Width > 0) ||
		from < 0 || to > view.Rows || from > to {
		return nil, errSize
	}
	pixels := make([]byte, 0, (to-from)*view.Columns)
	step := view.Width / float64(view.Columns)
	for row := from; row < to; row++ {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		y := view.Y + (float64(row)-float64(view.Rows)/2)*step
		for column := range view.Columns {
			x := view.X + (float64(column)-float64(view.Columns)/2)*step
			pixels = append(pixels, shade(complex(x, y)))
		}
	}
	return pixels, nil
}

// shade returns the grey level of a point.
func shade(c complex128) byte {
	z := complex(0, 0)
	for n := range iterationsMax {
		if real(z)*real(z)+imag(z)*imag(z) > 4 {
			return byte(255 - 200*math.Sqrt(float64(n)/iterationsMax))
		}
		z = z*z + c
	}
	return 0
}

func main() { mobula.Takeover() }
