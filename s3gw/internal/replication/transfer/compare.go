package transfer

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"golang.org/x/sync/errgroup"
)

// inspectionsMax bounds the items whose content is compared at once.
const inspectionsMax = 16

// Result is what two listings say of an item. `site verify` prints the values.
type Result string

// The results.
const (
	Equal     Result = "equal"
	Differs   Result = "differs"
	OnlyHere  Result = "only here"
	OnlyThere Result = "only there"
)

// Pair is an item and its copy. One of them may be nil.
type Pair[T any] struct {
	Here, There *T
	Result      Result
}

// Comparison describes the items of a wire format.
type Comparison[T any] struct {
	// Position returns what the listings are sorted by, in byte order.
	Position func(*T) string
	// Agree reports whether an item and its copy are listed alike.
	Agree func(here, there *T) bool
	// ID and CopyOf are set if a position can have several items. CopyOf chooses among the copies
	// that are left, by their IDs, or returns nil.
	ID     func(*T) string
	CopyOf func(here *T, copies map[string]*T) *T
}

// Listing returns its next item, or nil at the end.
type Listing[T any] func() (*T, error)

// ListingOf returns a listing of items.
func ListingOf[T any](items []T) Listing[T] {
	return func() (next *T, _ error) {
		if len(items) > 0 {
			next, items = &items[0], items[1:]
		}
		return next, nil
	}
}

// All yields the remaining items, up to the first error.
func (l Listing[T]) All() iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		item, err := l()
		for err == nil && item != nil && yield(*item, nil) {
			item, err = l()
		}
		if err != nil {
			yield(*new(T), err)
		}
	}
}

var errOrder = errors.New("the destination does not list keys in byte order")

// Pairs yields every item of two listings once. It ends with the first error, so an item is never
// reported as missing because its listing has failed.
func (c Comparison[T]) Pairs(here, there Listing[T]) iter.Seq2[Pair[T], error] {
	return func(yield func(Pair[T], error) bool) {
		a, b := &cursor[T]{list: here, position: c.Position}, &cursor[T]{list: there, position: c.Position}
		err := errors.Join(a.advance(), b.advance())
		for err == nil && (a.item != nil || b.item != nil) {
			var pairs []Pair[T]
			pairs, err = c.next(a, b)
			for _, p := range pairs {
				if !yield(p, nil) {
					return
				}
			}
		}
		if err != nil {
			yield(Pair[T]{}, err)
		}
	}
}

// next returns the pairs of the lowest position.
func (c Comparison[T]) next(here, there *cursor[T]) ([]Pair[T], error) {
	position := here.at
	if here.item == nil || there.item != nil && there.at < here.at {
		position = there.at
	}
	own, err := here.take(position)
	if err != nil {
		return nil, err
	}
	copies, err := there.take(position)
	if err != nil {
		return nil, err
	}
	if c.ID == nil {
		c.ID = c.Position
		c.CopyOf = func(_ *T, copies map[string]*T) *T { return copies[position] }
	}
	return c.match(own, copies), nil
}

func (c Comparison[T]) match(own, copies []T) (pairs []Pair[T]) {
	left := map[string]*T{}
	for i := range copies {
		left[c.ID(&copies[i])] = &copies[i]
	}
	for i := range own {
		p := Pair[T]{Here: &own[i], There: c.CopyOf(&own[i], left), Result: OnlyHere}
		if p.There != nil {
			delete(left, c.ID(p.There))
			p.Result = Differs
			if c.Agree(p.Here, p.There) {
				p.Result = Equal
			}
		}
		pairs = append(pairs, p)
	}
	for i := range copies {
		if left[c.ID(&copies[i])] != nil {
			pairs = append(pairs, Pair[T]{There: &copies[i], Result: OnlyThere})
		}
	}
	return pairs
}

// Inspect calls fn for several pairs at once, since it may read their content. It ends with the first error.
func Inspect[P any](ctx context.Context, pairs iter.Seq2[P, error], fn func(context.Context, P) error) error {
	group, open := errgroup.WithContext(ctx)
	group.SetLimit(inspectionsMax)
	for p, err := range pairs {
		if err = cmp.Or(err, open.Err()); err != nil {
			return cmp.Or(group.Wait(), err)
		}
		group.Go(func() error { return fn(ctx, p) }) // a cancelled read would look like damage
	}
	return group.Wait()
}

// cursor is a listing with its next item, and the position of that.
type cursor[T any] struct {
	list     Listing[T]
	position func(*T) string
	item     *T
	at       string
}

func (c *cursor[T]) advance() (err error) {
	if c.item, err = c.list(); c.item == nil || err != nil {
		return err
	}
	at := c.position(c.item)
	if at < c.at {
		return errOrder
	}
	c.at = at
	return nil
}

func (c *cursor[T]) take(position string) (items []T, err error) {
	for err == nil && c.item != nil && c.at == position {
		items = append(items, *c.item)
		err = c.advance()
	}
	return items, err
}
