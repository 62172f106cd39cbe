package fairshare

import "time"

// calm is how long a budget must reject nothing to end an overload.
const calm = time.Minute

// Overload is a time in which a budget has kept rejecting requests.
type Overload struct {
	// First and Last are when the first and the latest request were rejected.
	First, Last time.Time
	// Heaviest is the client that held the most at one of the latest rejections, counting its account first.
	Heaviest Client
	// named is when Heaviest was found.
	named time.Time
}

// Overload returns the present overload, if there is one.
func (b *Budget) Overload() (Overload, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.overload, time.Since(b.overload.Last) < calm
}

// Reject notes that a request was rejected for the lack of something else.
func (b *Budget) Reject() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reject()
}

// reject notes a rejection. It names the heaviest client only once a minute, so that the report rarely changes.
func (b *Budget) reject() {
	now, o := time.Now(), &b.overload
	if now.Sub(o.Last) >= calm {
		o.First = now
	}
	o.Last = now
	if now.Sub(o.named) < calm {
		return
	}
	o.named = now
	if u := b.heaviest(); u != nil {
		o.Heaviest = u.client
	}
}

// heaviest returns nil if the budget has no users.
func (b *Budget) heaviest() (found *user) {
	for _, a := range b.accounts {
		for _, u := range a.users {
			if found == nil || u.weight().amount > found.weight().amount {
				found = u
			}
		}
	}
	return found
}
