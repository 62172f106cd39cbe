package simulation

// The audit log. Its bucket and the quorum's records are in memory: the log's own rows, job and
// reader are real.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/audit/audittest"
	"ashlar/s3gw/store"
)

const (
	// auditKeepBytes is about twenty records.
	auditKeepBytes = 6 * ashlar.KiB
	// auditDaysDefault is how long the log keeps records if nobody has named a bucket.
	auditDaysDefault = 90
	commandAction    = "cluster:Command"
	// collectMax is small, so that collecting takes several calls.
	collectMax = 2
)

// newAuditLog returns that of a process on a gateway's machine.
func (w *world) newAuditLog(s *store.Store, g *gateway, archive *auditBucket) *audittest.Log {
	log := audittest.New(audittest.Config{Queues: s.Events(), Meta: g.rows, Objects: archive, Quorum: commandRecords{w, &process{at: g.node}}, Gateway: g.node.name})
	log.KeepBytes = auditKeepBytes
	return log
}

// chaining returns the context of an audit job. Its rival is a reader, which chains the pending records without a lease.
func (w *world) chaining(ctx context.Context, archive *auditBucket) context.Context {
	return w.contested(ctx, auditJob, func(ctx context.Context) {
		w.asRival(func(s *store.Store, g *gateway) {
			_ = w.watch(w.newAuditLog(s, g, archive).Read(ctx, audit.Query{}, &auditReading{succeeded: map[string]int{}})) // other readers check the log
		})
	}, func() { w.createTenant(w.admin.gateways[0]) })
}

func (w *world) configureAudit() {
	if w.shape.AuditDays == 0 {
		return
	}
	configure := func() error {
		return w.admin.gateways[0].log.ChangeSettings(w.ctx, nil, func(s *audit.Settings) error {
			s.Bucket, s.Days = "audit", w.shape.AuditDays
			return nil
		})
	}
	err := w.retry(configure)
	if err != nil {
		w.check()
		// After a recovery, the disks that are left may have no space for the journal.
		if w.raised(health.JournalBehind) && (w.raised(health.DiskFull) || w.raised(health.Full)) {
			w.reached(pathSpaceForAudit)
			w.enlarge()
			err = w.retry(configure)
		}
	}
	if err != nil {
		w.fail(Administered, "naming the audit bucket still fails after %v: %v", searchLag, err)
	}
}

// auditBucket keeps every version, and loses the response to some writes. world.mu guards it.
type auditBucket struct {
	w        *world
	versions []auditObject
}

type auditObject struct {
	audit.Batch
	content []byte
}

func (k *auditBucket) Create(context.Context) (string, error) { return "audit", nil }

func (k *auditBucket) Put(ctx context.Context, b *audit.Batch, content []byte) (err error) {
	if !k.w.delay(ctx, 4*k.w.shape.DiskDelay) {
		return errTimeout
	}
	k.w.mu.Lock()
	defer k.w.mu.Unlock()
	b.Version, k.versions = strconv.Itoa(len(k.versions)), append(k.versions, auditObject{*b, content})
	if k.w.rand.IntN(4) == 0 {
		err = errTimeout
	}
	k.w.count("PUT to the audit bucket", err)
	return err
}

func (k *auditBucket) version(b *audit.Batch) auditObject {
	k.w.mu.Lock()
	defer k.w.mu.Unlock()
	n, err := strconv.Atoi(b.Version)
	must(err) // Put has set it
	return k.versions[n]
}

func (k *auditBucket) Get(_ context.Context, b *audit.Batch) ([]byte, error) {
	return k.version(b).content, nil
}

func (k *auditBucket) LockedUntil(_ context.Context, b *audit.Batch) (time.Time, error) {
	return k.version(b).LockedUntil, nil
}

func (k *auditBucket) Locked(_ context.Context, _, prefix string) iter.Seq2[string, error] {
	k.w.mu.Lock()
	defer k.w.mu.Unlock()
	all := k.versions
	return func(yield func(string, error) bool) {
		for _, o := range all {
			if strings.HasPrefix(o.Key, prefix) && o.LockedUntil.After(time.Now()) && !yield(o.Key, nil) {
				return
			}
		}
	}
}

// recordCommand leaves the records of a few operator commands in the quorum.
func (w *world) recordCommand() {
	for range collectMax + 1 {
		c := &change{action: commandAction, request: ashlar.NewID().String()}
		_ = w.send(c, func(context.Context) error { // it cannot fail
			w.change(func() {
				w.quorum.commands = append(w.quorum.commands, audit.Record{Time: time.Now(), Request: c.request, Action: c.action, Result: audit.OK})
			})
			return nil
		})
	}
}

// commandRecords is a gateway's connection to those.
type commandRecords struct {
	w    *world
	from *process
}

func (c commandRecords) CollectAudit(ctx context.Context, collected []string) (records [][]byte, err error) {
	q := &c.w.quorum
	err = c.w.exchange(ctx, c.from, &q.node, func(*process) error {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		q.commands = slices.DeleteFunc(q.commands, func(r audit.Record) bool { return slices.Contains(collected, r.Request) })
		for _, r := range q.commands[:min(len(q.commands), collectMax)] {
			records = append(records, r.Append(nil))
		}
		return nil
	})
	return records, err
}

// auditReading is a response to `ashlar audit verify`.
type auditReading struct {
	audit.Verifier
	anchors []audit.Link
	lines   [][]byte
	// start is the last record that has left the log, and succeeded counts the records with the result OK by request.
	start     uint64
	succeeded map[string]int
}

func (a *auditReading) Flush() error                        { return nil }
func (a *auditReading) Withholds(_, _ string) (bool, error) { return false, nil }

func (a *auditReading) Line(v any) error {
	control, _ := v.(audit.Control)
	if control.Anchor != nil {
		a.anchors = append(a.anchors, *control.Anchor)
		return nil
	}
	if control.Start != nil {
		a.start = control.Start.Seq
	}
	line, err := json.Marshal(v)
	var r audit.Record
	a.lines = append(a.lines, line)
	if audit.IsRecord(line) && json.Unmarshal(line, &r) == nil && r.Result == audit.OK && r.Request != "" {
		a.succeeded[r.Request]++
	}
	return err
}

// readAudit requires an intact chain, in which no change occurs twice. It returns an error if the
// record of a command is missing, which waits while the quorum does not respond.
func (w *world) readAudit(g *adminGateway) (*auditReading, error) {
	ctx, cancel := w.requestContext()
	defer cancel()
	w.mu.Lock()
	a, recoveries := w.admin, w.model.recoveries
	acknowledged := slices.DeleteFunc(slices.Clone(a.changes), func(c *change) bool { return !c.sure || c.request == "" })
	w.mu.Unlock()
	read := &auditReading{succeeded: map[string]int{}}
	err := g.log.Read(ctx, audit.Query{Verify: true}, read)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count("audit verify", err)
	if err != nil || !w.model.undisturbed(recoveries) {
		return read, err
	}
	for i := 0; i < len(read.anchors) && !a.rewound; i++ { // a recovery uses the numbers of lost records again
		read.Expect(read.anchors[i])
	}
	for _, line := range read.lines {
		read.Add(line)
	}
	if !read.Finish() && w.setbacks.damaged.IsZero() {
		w.failLocked(Administered, "the audit log is damaged: %s", strings.Join(read.Problems, "; "))
	}
	a.head = max(a.head, read.Head.Seq)
	if read.start > 0 {
		w.count("audit verify after records have left the log", nil)
	}
	for _, c := range a.changes {
		if n := read.succeeded[c.request]; n > 1 && c.sent.After(w.setbacks.damaged) {
			w.failLocked(Administered, "%s %s is in the audit log %d times", c.action, c.name, n)
		}
	}
	for _, c := range acknowledged {
		if read.succeeded[c.request] == 0 && w.mustKeep(c, read.start) {
			err = fmt.Errorf("%s %s was acknowledged, and is not in the audit log", c.action, c.name)
			if c.action != commandAction {
				w.failLocked(Administered, "%v", err)
			}
		}
	}
	return read, err
}

// mustKeep reports whether the record of a change cannot be among those up to start, which have left the log.
func (w *world) mustKeep(c *change, start uint64) bool {
	return start == 0 || !w.admin.rewound && start <= c.after || time.Since(c.sent) < time.Duration(cmp.Or(w.shape.AuditDays, auditDaysDefault))*24*time.Hour
}

// checkAudit also requires that a bucket whose creation had no clear outcome exists if and only if it has a record.
func (w *world) checkAudit(g *adminGateway) error {
	read, err := w.readAudit(g)
	ctx, cancel := w.requestContext()
	defer cancel()
	for _, t := range w.admin.tenants {
		for _, b := range t.buckets {
			if err != nil || b.made.sure || b.unmade != nil || w.admin.rewound || !w.mustKeep(b.made, read.start) {
				continue
			}
			_, err = g.HeadBucket(ctx, b.name)
			exists, recorded := err == nil, read.succeeded[b.made.request] > 0
			if errors.Is(err, store.ErrNoSuchBucket) {
				err = nil
			}
			if err == nil && exists != recorded {
				err = fmt.Errorf("the bucket %s exists: %t, and its creation is recorded: %t", b.name, exists, recorded)
			}
		}
	}
	return err
}
