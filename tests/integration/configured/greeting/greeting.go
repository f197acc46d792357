// Package greeting has a set-up function, and no other directive.
package greeting

import "context"

type key struct{}

// Greeting gives a text to the tasks.
//
//mobula:setup
func Greeting(ctx context.Context, text string) (context.Context, func() error, error) {
	return context.WithValue(ctx, key{}, text), nil, nil
}

// Of returns that text.
func Of(ctx context.Context) string {
	text, _ := ctx.Value(key{}).(string)
	return text
}
