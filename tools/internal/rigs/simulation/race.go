package simulation

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"ashlar"
	"ashlar/s3gw/store"
)

// Concurrent requests for one key through several gateways, checked for linearizability.

// doubtsMax bounds the contents that a key may have before a race: the check takes exponential time.
const doubtsMax = 4

// access is a request for the key and its outcome. A content of "" stands for "no such object".
type access struct {
	gateway string
	reads   bool
	content string  // that was read, or is written
	expects *string // the content that a condition demands
	// allows is the condition of an import: it says which contents the request may remove or replace.
	allows func(content string) bool
	// byID says that it removes one version, and succeeds without effect if the key has another.
	byID    bool
	outcome outcome
}

type outcome int

const (
	succeeded outcome = iota
	rejected          // its condition did not hold
	unknown
	// earlier is a write with an unknown outcome from before the race. It precedes every later write.
	earlier
)

type register struct {
	content string
	written bool
}

func (a access) step(r register) (possible bool, next register) {
	holds := a.expects == nil || *a.expects == r.content
	if a.allows != nil {
		holds = a.allows(r.content)
	}
	switch {
	case a.reads:
		return a.content == r.content, r
	case a.outcome == rejected:
		return !holds, r
	case a.outcome == earlier && !r.written:
		return true, register{a.content, false}
	case a.outcome == earlier || !holds:
		return a.outcome != succeeded || a.byID, r
	}
	return true, register{a.content, r.written || a.content != r.content}
}

// linearizable checks a history that begins with a content. Writes with an unknown outcome never return.
func linearizable(first string, history []porcupine.Operation) bool {
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return register{content: first} },
		Step: func(state, input, _ any) (bool, any) { return input.(access).step(state.(register)) },
	}, history)
}

// contest is the history of a key for as long as its object is held. world.mu guards it.
type contest struct {
	w          *world
	o          *object // has all contents that were sent
	before     object
	recoveries int
	clock      int64
	history    []porcupine.Operation
	stored     map[string]store.Object // by content
	versions   []*object               // that it has written, with versioning
	added      bool                    // o is its own
}

// newContest is about an object that the caller has acquired, or else about a new key. With
// versioning it is always a new key: the model does not know which version is current.
func (w *world) newContest(o *object) *contest {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &contest{w: w, o: o, recoveries: w.model.recoveries, stored: map[string]store.Object{}}
	if o == nil || w.shape.Versioned || len(o.contents) > doubtsMax {
		c.o, c.added = w.model.add(w.newKey()), true
	}
	c.before = *c.o
	for _, content := range c.o.contents[1:] {
		c.history = append(c.history, porcupine.Operation{Input: access{content: string(content), outcome: earlier}, Return: math.MaxInt64})
	}
	return c
}

// begin returns the time of a call.
func (c *contest) begin(a access) int64 {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if !a.reads {
		c.w.model.doubt(c.o, contentOf(a.content))
	}
	c.clock++
	return c.clock
}

func contentOf(s string) []byte {
	if s == "" {
		return nil
	}
	return []byte(s)
}

// record adds a response to the history. The caller holds mu.
func (c *contest) record(a access, call int64) {
	c.clock++
	op := porcupine.Operation{Input: a, Call: call, Return: c.clock}
	if a.outcome == unknown {
		op.Return = math.MaxInt64
	}
	c.history = append(c.history, op)
}

// seen is the state of the key as a client has last seen it.
type seen struct {
	content, etag string
	id            store.VersionID
}

func (c *contest) get(g *gateway) (seen, error) {
	a := access{gateway: g.node.name, reads: true}
	call := c.begin(a)
	found, content, err := c.w.fetch(g, c.o)
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.w.count("GET in a race", err)
	if err != nil {
		c.w.checkError("GET", c.o, err)
		return seen{}, err
	}
	a.content = string(content)
	c.record(a, call)
	return seen{a.content, found.ETag, found.Replication.ID}, nil
}

// write sends a PUT, or a DELETE if there is no content. With expects it is conditional.
func (c *contest) write(g *gateway, content []byte, expects *seen) (seen, error) {
	w, a := c.w, access{gateway: g.node.name, content: string(content)}
	var cond store.Conditions
	switch {
	case expects != nil && expects.content != "":
		a.expects, cond.IfMatch = &expects.content, []string{expects.etag}
	case expects != nil && content != nil:
		a.expects, cond.IfNoneMatch = &expects.content, []string{"*"}
	}
	ctx, cancel := w.requestContext()
	defer cancel()
	call := c.begin(a)
	var stored store.Object
	var err error
	ctx = w.inSession(ctx)
	if content == nil {
		_, err = g.DeleteObject(ctx, bucket, c.o.key, "", account, cond)
	} else {
		stored, err = g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: c.o.key, Owner: account, Conditions: cond}, newBody(content))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err == nil && content != nil:
		c.acknowledged(content, stored)
	case err == nil:
	case errors.Is(err, store.ErrConflict):
		return seen{}, err // it had no effect
	case a.expects != nil && (errors.Is(err, store.ErrPreconditionFailed) || notFound(err)):
		w.count("write in a race that is rejected", nil)
		a.outcome = rejected
		// An earlier copy onto itself may change the ETag alone.
		if len(c.before.contents) == 1 || c.stored[*a.expects].ETag != "" {
			c.record(a, call)
		}
		return seen{}, err
	default:
		a.outcome = unknown
		w.checkError("writing", c.o, err)
	}
	w.count("write in a race", err)
	c.record(a, call)
	if err != nil { // without the ETag, no later condition can demand this content
		return seen{}, err
	}
	return seen{content: a.content, etag: stored.ETag}, nil
}

// acknowledged enters a PUT. With versioning no later request of the race removes its stripes.
func (c *contest) acknowledged(content []byte, stored store.Object) {
	m := &c.w.model
	c.stored[string(content)] = stored
	if !c.w.shape.Versioned {
		return
	}
	v := m.add(c.o.key)
	v.version, c.versions = stored.Version, append(c.versions, v)
	m.doubt(v, content)
	if m.settle(v, c.recoveries, content) {
		m.protect(v, stored)
		c.w.checkAcknowledged(v)
	}
}

// end checks the history, and leaves in the model what the key may have now.
func (c *contest) end() {
	w, o := c.w, c.o
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range c.versions {
		v.busy = false
	}
	if c.added {
		o.busy = false
	}
	if w.shape.Versioned {
		w.model.remove(o)
	}
	if !w.model.undisturbed(c.recoveries) {
		return
	}
	if !linearizable(string(c.before.contents[0]), c.history) {
		w.failLocked(Consistent, "the requests for %v are not linearizable:\n%v", o, c)
	}
	if w.shape.Versioned || o.changes == c.before.changes || w.result.Failure != nil {
		return
	}
	left := c.possible()
	stored, written := c.stored[string(left[0])]
	switch {
	case len(left) > 1 || left[0] == nil:
		w.model.settle(o, c.recoveries, left...)
	case written:
		w.model.settle(o, c.recoveries, left...)
		w.model.protect(o, stored)
	case c.before.live(): // all writes were rejected
		o.contents, o.stripes, o.marks = left, c.before.stripes, c.before.marks
		for _, s := range o.stripes {
			w.model.stripes[s.ID] = s
		}
	}
}

// possible returns the contents that a later read may return. A write that was seen but not
// acknowledged may still be lost in a recovery, so it rules nothing out.
func (c *contest) possible() (left [][]byte) {
	history := slices.Clone(c.history)
	is := func(of func(access) bool) func(porcupine.Operation) bool {
		return func(op porcupine.Operation) bool { return of(op.Input.(access)) }
	}
	if slices.ContainsFunc(history, is(func(a access) bool { return a.outcome >= unknown })) {
		history = slices.DeleteFunc(history, is(func(a access) bool { return a.reads || a.outcome == rejected }))
	}
	for _, content := range c.o.contents {
		read := porcupine.Operation{Input: access{reads: true, content: string(content)}, Call: c.clock + 1, Return: c.clock + 2}
		known := slices.ContainsFunc(left, func(x []byte) bool { return string(x) == string(content) })
		if !known && linearizable(string(c.before.contents[0]), append(history, read)) {
			left = append(left, content)
		}
	}
	return left
}

func (c *contest) String() string {
	name := func(content string) string { return fmt.Sprintf("<%.4x>", content) }
	lines := []string{"  at first " + name(string(c.before.contents[0]))}
	for _, op := range c.history {
		a, verb := op.Input.(access), "writes"
		if a.reads {
			verb = "reads"
		}
		line := fmt.Sprintf("  %d to %d: %s %s %s", op.Call, min(op.Return, c.clock+1), a.gateway, verb, name(a.content))
		if a.expects != nil {
			line += " if it is " + name(*a.expects)
		}
		if a.allows != nil {
			line += " as an import"
		}
		lines = append(lines, line+[]string{"", ", rejected", ", unknown", ", unknown"}[a.outcome])
	}
	return strings.Join(lines, "\n")
}

func smallContent(r *rand.Rand) []byte { return randomContent(r, contentMin+r.IntN(smallMax/2)) }

// race lets a few clients read, write and delete one key at the same time, with and without conditions.
func (w *world) race(r *rand.Rand, o *object) {
	c := w.newContest(o)
	defer c.end()
	var wg sync.WaitGroup
	for i := range 2 + r.IntN(2) {
		g, r := w.gateways[i%len(w.gateways)], rand.New(rand.NewPCG(r.Uint64(), 0))
		wg.Go(func() {
			var last seen
			for range 2 {
				_ = ashlar.Sleep(w.ctx, time.Duration(r.Int64N(int64(w.shape.DiskDelay)+1)))
				switch n := r.IntN(8); {
				case n < 3:
					last, _ = c.get(g)
				case n < 7:
					last, _ = c.write(g, smallContent(r), oneOf(r, nil, new(last), new(last)))
				default:
					last, _ = c.write(g, nil, oneOf(r, nil, new(last)))
				}
			}
		})
	}
	wg.Wait()
	_, _ = c.get(oneOf(r, w.gateways...)) // the history has the response
}

// oldLeader cuts the leader of a key's shard from all but one gateway, and stops the leader's
// clock ticks. Another gateway writes to the new leader, and then the first one reads.
func (w *world) oldLeader(c choice) string {
	if len(w.gateways) < 2 {
		return ""
	}
	reader, writer := w.gateways[1], w.gateways[0]
	race := w.newContest(nil)
	_, err := race.write(reader, smallContent(c.Rand), nil)
	known := w.operator.Map().Host(ashlar.HostID(reader.asked.Load()))
	if err != nil || known == nil || len(w.existingHosts()) < 3 {
		race.end()
		return ""
	}
	leader := w.hostNamed(known.Name)
	side, rest := []*node{&leader.node}, w.others([]*node{&leader.node, reader.node})
	if len(w.operator.Map().Shards) == 1 { // otherwise it may need another leader to find the bucket
		side = append(side, reader.node)
	}
	targets := w.sever(c.For%requestTimeout, &cut{side, rest, true}, &cut{rest, side, true})
	w.disturb()
	leader.pacer.set(suspended, time.Now().Add(requestTimeout))
	_, _ = race.write(writer, smallContent(c.Rand), nil) // the history has all responses
	r := rand.New(rand.NewPCG(c.Uint64(), 0))
	w.clients.Go(func() {
		defer race.end()
		if _, err := race.get(reader); err == nil {
			_, _ = race.write(reader, smallContent(r), &seen{})
		}
	})
	time.Sleep(step)
	return targets
}
