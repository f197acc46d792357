package contract_test

import (
	"testing"

	"github.com/mobula-dev/mobula/internal/contract"
)

func TestAClassStaysTheSameWhenItMoves(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"main.Cart", "example.com/shop/v2.Cart", true},
		{"__main__.Cart", "shop.carts.Cart", true},
		{"./app.js#Cart", "./shop/carts.js#Cart", true},
		{"shop.Cart", "shop.BigCart", false},
		{"./app.js#v1.Cart", "./app.js#v2.Cart", false},
		{"shop.Cart", "", false},
	} {
		if got := contract.SameClass(c.a, c.b); got != c.same {
			t.Errorf("SameClass(%q, %q) = %v", c.a, c.b, got)
		}
	}
}
