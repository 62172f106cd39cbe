package transfer

import (
	"errors"
	"iter"
)

// Match has the items of two listings at one position. One side may have none.
type Match[T any] struct {
	Position    string
	Here, There []T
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

var errOrder = errors.New("the destination does not list keys in byte order")

// Compare yields each position of two listings, which are in the byte order of their positions. It ends
// with the first error, so an item is never reported as missing because its listing has failed.
func Compare[T any](here, there Listing[T], position func(*T) string) iter.Seq2[Match[T], error] {
	return func(yield func(Match[T], error) bool) {
		a, b := &cursor[T]{list: here, position: position}, &cursor[T]{list: there, position: position}
		err := errors.Join(a.advance(), b.advance())
		for err == nil && (a.item != nil || b.item != nil) {
			m := Match[T]{Position: a.at}
			if a.item == nil || b.item != nil && b.at < a.at {
				m.Position = b.at
			}
			if m.Here, err = a.take(m.Position); err == nil {
				m.There, err = b.take(m.Position)
			}
			if err == nil && !yield(m, nil) {
				return
			}
		}
		if err != nil {
			yield(Match[T]{}, err)
		}
	}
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
