package core

import (
	"reflect"
	"strings"
	"sync"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// build returns the method Enter as a build has it in which the method takes a T.
func build[T any](fingerprint uint64) *Func {
	f := &Func{
		Kind:        mobulav1.TemplateKind_TEMPLATE_KIND_METHOD,
		Name:        "example.com/shop.Book.Enter",
		Fingerprint: fingerprint,
		Params:      []string{"p"},
		signature:   reflect.TypeFor[func(T)](),
	}
	f.plain, f.ownContract = template{f: f}, sync.OnceValue(f.describe)
	return f
}

func TestAnActorRefusesOnlyTheBuildsThatItWouldBreak(t *testing.T) {
	t.Parallel()
	type payment struct{ Cents int }
	type paymentV2 struct {
		Cents    int
		Currency string
	}
	older, newer := build[payment](1), build[paymentV2](2)
	if err := newer.CheckStubs(newer.plain.Template()); err != nil {
		t.Errorf("a call from the same build was refused: %v", err)
	}
	if err := newer.CheckStubs(older.plain.Template()); err != nil {
		t.Errorf("a call that lacks a new field was refused: %v", err)
	}
	if err := older.CheckStubs(newer.plain.Template()); err == nil ||
		!strings.Contains(err.Error(), "p.Currency is gone") || !strings.Contains(err.Error(), "payment{Cents int}") ||
		!strings.Contains(err.Error(), "paymentV2{Cents int, Currency text}") {
		t.Errorf("got %v, want the field that would be lost, and both signatures", err)
	}
	for _, unreadable := range []string{"", "shop.Book.Enter(", "shop.Book.Other()"} {
		m := older.plain.Template()
		m.Contract = unreadable
		if err := newer.CheckStubs(m); err == nil || !strings.Contains(err.Error(), "cannot be compared") {
			t.Errorf("the contract %q: got %v, want a refusal", unreadable, err)
		}
	}
	contractOnly := newer.plain.Template() // workers of earlier versions compare only the contract
	contractOnly.Fingerprint = 0
	if err := older.CheckStubs(contractOnly); err == nil || !strings.Contains(err.Error(), "p.Currency is gone") {
		t.Errorf("got %v, want the field that would be lost", err)
	}
}

func TestTheSignatureOfAClassThatHasMovedIsCompared(t *testing.T) {
	t.Parallel()
	call := build[int](1).plain.Template()
	same, other := build[int](2), build[string](3)
	same.Name, other.Name = "example.com/books.Book.Enter", "example.com/books.Book.Enter"
	if err := same.CheckStubs(call); err != nil {
		t.Errorf("a call with the same signature was refused: %v", err)
	}
	if err := other.CheckStubs(call); err == nil || strings.Contains(err.Error(), "cannot be compared") {
		t.Errorf("got %v, want the difference", err)
	}
}
