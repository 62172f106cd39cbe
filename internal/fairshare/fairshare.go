// Package fairshare divides a budget, such as the memory for requests, among the clients that want it.
//
// What a request holds cannot be taken back, and a slow one may hold it for hours. So a client must leave
// a reserve that grows with what it and its account hold already. Alone it gets six sevenths of the
// budget, and a newcomer is served at once from the rest. Among those who wait, the one that holds least
// comes first, so the shares of busy accounts, and then of their users, tend to become equal.
//
// Connections is such a budget for open connections.
package fairshare

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
)

// ErrBusy says that a request has waited for too long, or that its client has too many waiting.
var ErrBusy = errors.New("the client's share is used up")

// Client is who a request is charged to.
type Client struct{ Account, User string }

// Budget is safe for concurrent use.
type Budget struct {
	size     int64
	patience time.Duration

	mu       sync.Mutex
	free     usage
	accounts map[string]*account // with users
	waiting  []*user             // those with a queue
	overload Overload
}

// usage is an amount of the budget, and a number of places in its queue.
type usage struct{ amount, places int64 }

type account struct {
	usage
	users map[string]*user // with requests
}

type user struct {
	usage
	client   Client
	account  *account
	requests int
	queue    []*Hold
}

// New returns a budget of that size. Up to places requests wait for it, each for at most patience.
func New(size, places int64, patience time.Duration) *Budget {
	return &Budget{size: size, patience: patience, free: usage{size, places}, accounts: map[string]*account{}}
}

// A client's weight counts its account three times, so that more users gain an account little.
// It must leave a reserve of its weight divided by reserveDivisor.
const (
	accountFactor  = 3
	reserveDivisor = 24
)

func (u *user) weight() usage {
	return usage{accountFactor*u.account.amount + u.amount, accountFactor*u.account.places + u.places}
}

func (b *Budget) fits(u *user, amount int64) bool {
	return b.free.amount-amount >= u.weight().amount/reserveDivisor
}

func (b *Budget) charge(u *user, amount, places int64) {
	u.amount, u.places = u.amount+amount, u.places+places
	u.account.amount, u.account.places = u.account.amount+amount, u.account.places+places
	b.free.amount, b.free.places = b.free.amount-amount, b.free.places-places
}

// Hold is what one request has of a budget. It is for one goroutine. A nil Hold has nothing.
type Hold struct {
	budget  *Budget
	user    *user
	amount  int64
	granted chan struct{}
}

// Take waits for an amount, of which at most half the budget counts, so that any request can run. It fails
// with ErrBusy or the context's error. A caller must not wait while it has another Hold.
func (b *Budget) Take(ctx context.Context, c Client, amount int64) (*Hold, error) {
	h := &Hold{budget: b, amount: amount}
	if waits, err := h.enter(c); err != nil {
		return nil, err
	} else if !waits {
		return h, nil
	}
	var err error
	select {
	case <-h.granted:
		return h, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(b.patience):
		err = ErrBusy
		b.Reject()
	}
	h.Release()
	return nil, err
}

func (h *Hold) enter(c Client) (waits bool, err error) {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.join(c)
	h.user, h.amount = u, min(h.amount, (b.size+1)/2)
	if len(b.waiting) == 0 && b.fits(u, h.amount) {
		b.charge(u, h.amount, 0)
		return false, nil
	}
	hasPlace := b.free.places > u.weight().places/reserveDivisor
	h.granted = make(chan struct{})
	if len(u.queue) == 0 {
		b.waiting = append(b.waiting, u)
	}
	u.queue = append(u.queue, h)
	b.charge(u, 0, 1)
	b.grant()
	if !hasPlace && b.dequeue(h) {
		b.reject()
		b.leave(u)
		return false, ErrBusy
	}
	return true, nil
}

// grant serves the waiting requests that fit, those of the lightest client first.
func (b *Budget) grant() {
	for {
		var next *user
		// A large request would never fit if heavier clients could take whatever becomes free.
		heaviest := int64(math.MaxInt64)
		for _, u := range b.waiting {
			if weight, amount := u.weight().amount, u.queue[0].amount; !b.fits(u, amount) {
				heaviest = min(heaviest, weight+amount)
			} else if next == nil || weight < next.weight().amount {
				next = u
			}
		}
		if next == nil || next.weight().amount > heaviest {
			return
		}
		h := next.queue[0]
		b.dequeue(h)
		if i := slices.Index(b.waiting, next); i >= 0 { // equals take turns
			b.waiting = append(slices.Delete(b.waiting, i, i+1), next)
		}
		b.charge(next, h.amount, 0)
		close(h.granted)
	}
}

// dequeue reports whether h was waiting.
func (b *Budget) dequeue(h *Hold) bool {
	u := h.user
	if h.granted == nil {
		return false
	}
	i := slices.Index(u.queue, h)
	if i < 0 {
		return false
	}
	u.queue = slices.Delete(u.queue, i, i+1)
	if len(u.queue) == 0 {
		b.waiting = slices.DeleteFunc(b.waiting, func(other *user) bool { return other == u })
	}
	b.charge(u, 0, -1)
	return true
}

func (b *Budget) join(c Client) *user {
	a := b.accounts[c.Account]
	if a == nil {
		a = &account{users: map[string]*user{}}
		b.accounts[c.Account] = a
	}
	u := a.users[c.User]
	if u == nil {
		u = &user{client: c, account: a}
		a.users[c.User] = u
	}
	u.requests++
	return u
}

func (b *Budget) leave(u *user) {
	u.requests--
	if u.requests == 0 {
		delete(u.account.users, u.client.User)
	}
	if len(u.account.users) == 0 {
		delete(b.accounts, u.client.Account)
	}
}

// Grow adds an amount if it is there now. It does not wait, because two holders could wait for each other.
func (h *Hold) Grow(amount int64) bool {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.fits(h.user, amount) {
		b.reject()
		return false
	}
	h.amount += amount
	b.charge(h.user, amount, 0)
	return true
}

// Shrink gives back whatever exceeds an amount.
func (h *Hold) Shrink(amount int64) {
	if h == nil || h.user == nil || amount >= h.amount {
		return
	}
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.charge(h.user, amount-h.amount, 0)
	h.amount = amount
	b.grant()
}

// Release gives everything back. It may be repeated.
func (h *Hold) Release() {
	if h == nil || h.user == nil {
		return
	}
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.dequeue(h) {
		b.charge(h.user, -h.amount, 0)
	}
	b.leave(h.user)
	h.user = nil
	b.grant()
}

// Size returns the amount of the whole budget.
func (b *Budget) Size() int64 { return b.size }

// Load returns the amount that is held, and how many requests wait.
func (b *Budget) Load() (held, waiting int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, u := range b.waiting {
		waiting += u.places
	}
	return b.size - b.free.amount, waiting
}
