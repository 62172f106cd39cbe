//go:build integration

package differential

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
)

// consolidation is one seed's import of two sources into a destination that is in use.
//
// Its model knows who made each item of the destination only from the states before and after each step.
type consolidation struct {
	*world
	sources []*source
	// scanning is a MinIO that applies lifecycle rules.
	scanning *site
	// urls lead to the sources, and front to the destination.
	urls  []*proxy
	front *proxy
	// served has the source that each URL led to in its last run that no guard stopped.
	served map[*proxy]*source

	now  *state
	step int
	// owners has who made or last changed each item, writers who wrote a version's data, and written in which step.
	owners, writers map[item]string
	written         map[item]int
	// journal is printed after a fault.
	journal []string
	events  events
}

// events counts what happened.
type events map[string]int

func (e events) String() (text string) {
	for _, name := range keysOf(e) {
		text += fmt.Sprintf("\n%7d %s", e[name], name)
	}
	return text
}

func (c *consolidation) count(event string) {
	c.events[event]++
	c.journal = append(c.journal, event)
}

// run is a run of the import, as the operator wants it and as it turned out.
type run struct {
	source                 *source
	final, dry, identities bool
	// buckets are the source's names of those that it imports, and only says that --bucket names them.
	buckets []string
	only    bool
	// mistake, if set, is why the operator accepts no stop.
	mistake string
	// export is the file for --iam, and naming the options that rename buckets.
	export string
	naming []string
	// answer is typed on a terminal.
	answer string
	// accept and acknowledge are the codes and ids that it is given, and shown the causes of the stops that had those codes.
	accept, acknowledge, shown []string
	// lie names the wrong response to the requests of the classes, from the one with the number lieFrom on.
	lie, classes   string
	lieFrom        int64
	lieDestination bool
	// parallel leaves the order of the requests to chance, and costs more connections.
	parallel bool
	// killAt is the number of the write at which it is killed, or 0.
	killAt int64

	output
	// lied and killed say that this has happened.
	lied, killed bool
	// denied says that the source has rightly rejected a listing of its buckets.
	denied        bool
	before, after *state
}

func newConsolidation(seed uint64, one, two, scanning, to *site) *consolidation {
	c := &consolidation{world: newWorld(seed, nil, to), scanning: scanning, served: map[*proxy]*source{}, now: &state{items: map[item]string{}},
		owners: map[item]string{}, writers: map[item]string{}, written: map[item]int{}, events: events{}}
	c.prefix = "c" + c.prefix
	c.sources = []*source{c.newSource("one", one), c.newSource("two", two)}
	c.front, c.urls = c.newProxy(), []*proxy{c.newProxy(), c.newProxy()}
	c.sources[0].via, c.sources[1].via = c.urls[0], c.urls[1]
	switch s, data := c.sources[1], c.prefix+"data"; c.IntN(4) {
	case 0:
		s.naming, s.rename = []string{"--bucket-prefix", "two-"}, func(name string) string { return "two-" + name }
	case 1:
		s.naming, s.rename = []string{"--rename", data + "=" + data + "2"}, strings.NewReplacer(data, data+"2").Replace
	}
	c.populate()
	return c
}

// consolidate is the whole test for one seed.
func (c *consolidation) consolidate(steps int) {
	for step := 0; step < steps && len(c.faults) == 0; step++ {
		s := c.sources[step%2]
		if step > 1 {
			s = pick(c.world, c.sources)
			for range 4 {
				c.changeAt(s)
			}
		}
		if step > 0 && c.oneIn(2) {
			c.useDestination()
		}
		c.operate(c.plan(s, step))
	}
	last := map[*source]*run{}
	for _, s := range c.sources {
		s.key = sourceRoot
		if len(c.faults) == 0 {
			last[s] = c.cutOver(s)
		}
	}
	if len(c.faults) == 0 {
		c.expire(last)
	}
	if len(c.faults) > 0 {
		c.t.Errorf("%s\n\nafter these events:\n%s", strings.Join(c.faults, "\n"), strings.Join(c.journal, "\n"))
	}
}

func (c *consolidation) other(s *source) *source {
	return c.sources[1-slices.Index(c.sources, s)]
}

func (c *consolidation) newRun(s *source) *run {
	return &run{source: s, identities: true, export: s.identitiesFile(), naming: s.naming, buckets: c.bucketsOf(s)}
}

// plan chooses a run, and what goes wrong before it or during it.
func (c *consolidation) plan(s *source, step int) *run {
	r, other := c.newRun(s), c.other(s)
	r.final, r.identities, r.dry = c.IntN(5) < min(step+1, 3), !c.oneIn(5), step > 1 && c.oneIn(12)
	if c.oneIn(8) {
		r.only, r.buckets = true, []string{pick(c.world, keysOf(s.buckets))}
	}
	if r.final && c.oneIn(4) {
		r.answer = pick(c.world, []string{"y", "n"})
	}
	switch n := c.IntN(12); {
	case step == 0:
	case n < 2:
		c.count("the sources swap their URLs")
		s.via, other.via = other.via, s.via
		if c.served[s.via] == other && len(other.brought) > 0 && !s.passed[s.via.url] && c.oneIn(2) {
			r.mistake, r.export, r.naming = "a URL leads to the other source", other.identitiesFile(), other.naming
			r.only, r.buckets = false, c.bucketsOf(s)
		}
	case n < 3:
		c.count("a source gets another URL")
		c.moveAway(s)
	case n < 5:
		c.count("the operator uses another key")
		s.key = pick(c.world, without([]string{sourceRoot, "mover", "narrow-" + s.name}, []string{s.key}))
	case step < 2:
	case n < 9:
		c.upset(s)
	case n < 11 && s.naming != nil && s.brought[c.prefix+"data"] != 0 && s.buckets[c.prefix+"data"] != nil && !r.only:
		r.mistake, r.naming = "the operator forgets the new names", nil
	}
	switch n := c.IntN(6); {
	case r.mistake != "":
		c.count(r.mistake)
	case n < 1:
		r.killAt = 1 + c.Int64N(pick(c.world, []int64{10, 40}))
	case n < 3 && step > 0:
		r.lie, r.classes, r.lieFrom = pick(c.world, keysOf(lies)), pick(c.world, lieClasses), pick(c.world, []int64{1, 1, 1 + c.Int64N(12)})
		if r.lieDestination = c.oneIn(4); r.lieDestination && r.classes == "admin" {
			r.classes = "identities"
		}
	case n < 4:
		r.parallel = true
	}
	return r
}

// upset does to a bucket of a source what a guard is for.
func (c *consolidation) upset(s *source) {
	switch name, n := pick(c.world, c.bucketsOf(s)), c.IntN(3); {
	case s.buckets[name] == nil:
		c.count("a deleted bucket returns")
		c.createAt(s, name)
	case n == 0 && len(s.buckets) > 1:
		c.count("a bucket is deleted")
		s.deleteBucket(name)
	case n == 1:
		c.count("a bucket is emptied")
		s.emptyBucket(name)
	default:
		c.count("a bucket is created again")
		s.deleteBucket(name)
		c.createAt(s, name)
	}
}

// operate repeats a run until it has passed the guards or the operator gives up, and sometimes undoes it.
func (c *consolidation) operate(r *run) {
	for round := 0; ; round++ {
		c.execute(r)
		if len(r.stops()) == 0 || len(c.faults) > 0 {
			break
		}
		// Under wrong responses, the operator cannot tell which source a stop is about.
		if r.mistake != "" || r.lied || c.ambiguous(r.source) || round == 3 || c.oneIn(5) {
			c.count("a stop is declined")
			if c.ambiguous(r.source) && c.oneIn(2) {
				c.moveAway(r.source)
			}
			return
		}
		c.accept(r)
		if round == 0 && c.oneIn(5) {
			c.count("the source changes between a stop and its acceptance")
			c.upset(r.source)
		}
	}
	if r.undo != "" && !r.dry && len(c.faults) == 0 && !c.oneIn(4) {
		c.undo(r)
	}
}

// accept gives the next run the codes of the stops. The operator knows which store is which.
func (c *consolidation) accept(r *run) {
	s := r.source
	r.shown = append(r.shown, c.causes(r)...)
	for _, stop := range r.stops() {
		code, event := stop.Accept, "a stop is accepted"
		switch deployment := c.other(s).deployment; {
		case stop.AcceptNew == "":
		case deployment != "" && strings.Contains(stop.Reason, deployment):
			code, event = stop.AcceptNew, "a source is accepted as a separate one"
		case stop.Bucket != "" && s.buckets[c.nameAt(s, stop.Bucket)] == nil && c.oneIn(3):
			code, event = stop.AcceptNew, "the copy of a missing bucket is kept"
		default:
			event = "a source is accepted as the same one"
		}
		c.count(event)
		r.accept = append(r.accept, code)
	}
}

// ambiguous reports whether a stop may be about either source: both have had this URL, and a run
// could not ask for a deployment id. The operator then accepts nothing.
func (c *consolidation) ambiguous(s *source) bool {
	other := c.other(s)
	return other.passed[s.via.url] && (s.anonymous() || s.wasAnonymous || other.wasAnonymous)
}

// anonymous reports whether a run cannot learn the source's deployment id.
func (s *source) anonymous() bool { return !s.minio || s.key != sourceRoot }

// moveAway gives a source a URL that the other never had.
func (c *consolidation) moveAway(s *source) {
	other := c.other(s)
	at := slices.IndexFunc(c.urls, func(p *proxy) bool { return p != s.via && p != other.via && !other.passed[p.url] })
	if at < 0 {
		at, c.urls = len(c.urls), append(c.urls, c.newProxy())
	}
	s.via = c.urls[at]
}

// cutOver runs --final, accepts each stop, and sometimes acknowledges all that failed.
func (c *consolidation) cutOver(s *source) *run {
	r := c.newRun(s)
	r.final = true
	if c.ambiguous(s) {
		c.moveAway(s)
	}
	for round := 0; len(c.faults) == 0; round++ {
		c.execute(r)
		if len(r.stops()) == 0 {
			break
		}
		c.accept(r)
		if round == 3 {
			c.faultf("the run is stopped although each stop was accepted")
		}
	}
	for round, wanted := 0, c.oneIn(3); wanted && !r.ok && len(c.faults) == 0; round++ {
		failed := r.ofType("failed")
		if slices.ContainsFunc(failed, func(l line) bool { return l.ID == "" }) { // a whole bucket
			break
		}
		for _, l := range failed {
			r.acknowledge = append(r.acknowledge, l.ID)
		}
		r.accept = nil
		c.execute(r)
		if r.ok {
			c.count("a cut-over ends with 0 after acknowledgements")
		} else if round == 2 {
			c.faultf("the run fails although each difference was acknowledged")
		}
	}
	return r
}

func (r *run) args() []string {
	args := slices.Clone(r.naming)
	add := func(wanted bool, words ...string) {
		if wanted {
			args = append(args, words...)
		}
	}
	add(r.final, "--final")
	add(r.dry, "--dry-run")
	add(r.only, "--bucket", r.buckets[0])
	add(r.accept != nil, "--accept-source-change", strings.Join(r.accept, ","))
	add(r.acknowledge != nil, "--accept-difference", strings.Join(r.acknowledge, ","))
	add(!r.parallel, "--parallel", "1")
	add(r.identities, "--iam", r.export)
	return args
}

// execute runs the command once, and checks what it did.
func (c *consolidation) execute(r *run) {
	s := r.source
	killed, kill := context.WithCancel(c.t.Context())
	defer kill()
	var matches, writes atomic.Int64
	falsify := func(req *http.Request, forward func() response) *response {
		if !slices.Contains(strings.Fields(r.classes), classOf(req)) || matches.Add(1) < r.lieFrom {
			return nil
		}
		return new(lies[r.lie](forward()))
	}
	interrupt := func(req *http.Request, forward func() response) *response {
		if killed.Err() == nil && (classOf(req) != "" || writes.Add(1) < r.killAt) {
			return nil
		}
		kill()
		return &badGateway
	}
	cmd := command{from: s.via.before(s.site), to: c.front.before(c.to), args: r.args(), key: s.key, answer: r.answer, kill: killed}
	s.via.point(s.url, nil)
	switch {
	case r.killAt > 0:
		c.front.point(c.to.url, interrupt)
	case r.lieDestination:
		c.front.point(c.to.url, falsify)
	case r.lie != "":
		s.via.point(s.url, falsify)
		fallthrough
	default:
		cmd.to = c.to
	}
	r.output = cmd.run()
	c.front.point("", nil)
	s.via.point("", nil)
	r.lied, r.killed = r.lie != "" && matches.Load() >= r.lieFrom, killed.Err() != nil
	r.denied = !r.only && s.deniesListing() && !r.ended && strings.Contains(r.stderr, "cannot list the buckets")
	r.before, r.after = c.now, c.to.state()

	c.journal = append(c.journal, fmt.Sprintf("import of %s at %s as %s %s, answer %q:\n%v", s.name, s.via.url, s.key, cmd.args, r.answer, r.output))
	c.events["runs"]++
	if r.lied {
		c.count("wrong responses: " + r.lie)
		side := "source"
		if r.lieDestination {
			side = "destination"
		}
		c.count(fmt.Sprint("wrong responses of the ", side, " for ", r.classes))
	}
	if r.killed {
		c.count("a run is killed")
	}
	causes := c.causes(r)
	if len(s.passed) > 0 && !s.passed[s.via.url] && r.mayChange() {
		s.split = s.split || s.anonymous() || s.wasAnonymous || r.lied
		clear(s.brought)
	}
	owners := maps.Clone(c.owners)
	c.attribute(r.after, s.name)
	c.check(r, owners, causes)
	c.remember(r)
}

// remember notes what the destination may know of a source after a run, and what it must know.
func (c *consolidation) remember(r *run) {
	s := r.source
	if !r.mayChange() {
		return
	}
	s.passed[s.via.url], s.passed[s.key], c.served[s.via] = true, true, s
	s.wasAnonymous = s.wasAnonymous || s.anonymous() || r.lied
	if !r.ended || r.lied {
		clear(s.brought)
		return
	}
	for _, name := range r.buckets {
		delete(s.brought, name)
		if s.buckets[name] != nil && c.imported(s, name) > 0 && !r.reports(s.rename(name), "", "") && s.mayRead(name) {
			s.brought[name] = s.buckets[name].serial
		}
	}
}

// mayRead reports whether the operator's key may read a bucket.
func (s *source) mayRead(bucket string) bool {
	return s.key == sourceRoot || s.reach[s.key] == "*" || s.reach[s.key] == bucket
}

// deniesListing reports whether ListBuckets fails: MinIO rejects a key that may read none of its buckets.
func (s *source) deniesListing() bool {
	return s.minio && !slices.ContainsFunc(keysOf(s.buckets), s.mayRead)
}

func (r *run) mayChange() bool { return len(r.stops()) == 0 && !r.denied && !r.dry && !r.declined() }

// declined reports whether the operator had to be asked, and said no.
func (r *run) declined() bool {
	return r.answer == "n" && !r.dry && (len(r.ofType("remove")) > 0 || strings.Contains(r.stderr, "[y/N]"))
}

// imported counts the objects of a source's bucket at the destination that nothing protects from a removal.
func (c *consolidation) imported(s *source, name string) (n int) {
	for i, value := range c.now.items {
		if i.kind == aVersion && i.bucket == s.rename(name) && c.owners[i] == s.name && strings.HasPrefix(value, "Version") && !strings.Contains(value, "GOVERNANCE") {
			n++
		}
	}
	return n
}

// causes returns the reasons for which a guard must stop a run.
func (c *consolidation) causes(r *run) (list []string) {
	s := r.source
	if r.mistake != "" {
		list = append(list, r.mistake)
	}
	for _, name := range r.buckets {
		switch b := s.buckets[name]; {
		case s.brought[name] == 0:
		case !s.passed[s.via.url]:
			if !s.anonymous() && !s.wasAnonymous || b != nil && b.serial == s.brought[name] && s.mayRead(name) { // else nothing identifies it
				list = append(list, "another URL")
			}
		case !s.passed[s.key]:
			list = append(list, "another key")
		case !s.mayRead(name):
		case b == nil:
			list = append(list, name+" is missing")
		case b.serial != s.brought[name]:
			list = append(list, fmt.Sprint(name, " was created again as number ", b.serial))
		case r.final && len(s.list(name)) == 0 && c.imported(s, name) > 1:
			list = append(list, name+" is empty")
		}
	}
	return list
}

// undo brings back what a run has removed or replaced, sometimes after a client has used the destination.
func (c *consolidation) undo(r *run) {
	if c.oneIn(4) {
		c.useDestination()
	}
	u := &run{source: r.source, before: c.now}
	u.output, u.after = command{to: c.to, args: []string{"--undo", r.undo}}.run(), c.to.state()
	c.count("a run is undone")
	c.journal = append(c.journal, u.output.String())
	owners := maps.Clone(c.owners)
	c.attribute(u.after, r.source.name)
	c.checkOwnership(u, owners)
	c.checkUndo(r, u)
	clear(r.source.brought)
}
