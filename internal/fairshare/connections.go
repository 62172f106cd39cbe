package fairshare

import (
	"math"
	"sync/atomic"
	"time"
)

// Connections is a budget of open connections. Nobody waits for it, because a client is only known once its
// connection is accepted. Instead, each connection beyond the limit costs the heaviest client one of its own.
type Connections struct {
	budget *Budget
	began  time.Time
	of     map[*user]map[*Connection]bool // under the budget's lock
}

// NewConnections returns a budget of that many connections.
func NewConnections(limit int) *Connections {
	return &Connections{budget: New(int64(limit), 0, 0), began: time.Now(), of: map[*user]map[*Connection]bool{}}
}

// Connection is safe for concurrent use. A nil Connection does nothing.
type Connection struct {
	all   *Connections
	close func()
	user  *user // under the budget's lock; nil once it is removed
	// rank orders a client's connections for closing: the longest idle one first, and the oldest request last.
	rank atomic.Int64
}

// Add counts an idle connection. If it is one too many, Add calls the function close of one, perhaps its own.
func (cs *Connections) Add(c Client, close func()) *Connection {
	conn := &Connection{all: cs, close: close}
	conn.Idle()
	var surplus *Connection
	b := cs.budget
	b.mu.Lock()
	conn.joinLocked(c)
	if b.free.amount < 0 {
		surplus = leastUsed(cs.of[b.heaviest()])
		surplus.leaveLocked()
	}
	b.mu.Unlock()
	if surplus != nil {
		surplus.close()
	}
	return conn
}

// leastUsed compares only a random sample, because other clients' new connections wait meanwhile.
func leastUsed(all map[*Connection]bool) (found *Connection) {
	left := 64
	for c := range all {
		if found == nil || c.rank.Load() < found.rank.Load() {
			found = c
		}
		left--
		if left == 0 {
			break
		}
	}
	return found
}

// Use says that the connection carries a request of the client. It stays that client's when it is idle again.
func (c *Connection) Use(client Client) {
	if c == nil {
		return
	}
	c.rank.Store(math.MaxInt64 - int64(time.Since(c.all.began)))
	b := c.all.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.user != nil && c.user.client != client {
		c.leaveLocked()
		c.joinLocked(client)
	}
}

// Idle says that the connection's request has ended.
func (c *Connection) Idle() {
	if c != nil {
		c.rank.Store(int64(time.Since(c.all.began)))
	}
}

// Remove says that the connection is closed. It may be repeated.
func (c *Connection) Remove() {
	b := c.all.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.user != nil {
		c.leaveLocked()
	}
}

func (c *Connection) joinLocked(client Client) {
	cs := c.all
	c.user = cs.budget.join(client)
	cs.budget.charge(c.user, 1, 0)
	if cs.of[c.user] == nil {
		cs.of[c.user] = map[*Connection]bool{}
	}
	cs.of[c.user][c] = true
}

func (c *Connection) leaveLocked() {
	cs := c.all
	cs.budget.charge(c.user, -1, 0)
	cs.budget.leave(c.user)
	delete(cs.of[c.user], c)
	if len(cs.of[c.user]) == 0 {
		delete(cs.of, c.user)
	}
	c.user = nil
}
