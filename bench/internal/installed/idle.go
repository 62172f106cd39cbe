package installed

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/bench/measure"
	"ashlar/bench/peers"
	"ashlar/bench/s3"
)

const region = "us-east-1"

// Footprint is what a server on one empty directory costs.
type Footprint struct {
	Name string
	// Start lasts until an object was stored in a new bucket.
	Start time.Duration
	// Cores is the idle CPU time per second.
	Cores float64
	// Wakeups are the voluntary context switches of all its threads, per second.
	Wakeups                  float64
	ResidentBytes, DiskBytes int64
}

// Idle starts each server in its smallest form, and Ashlar also with six disks, one after the other.
// It lets them settle, and then measures all at once. It needs Isolate.
func Idle(ctx context.Context, o Options, settle, duration time.Duration) (all []Footprint, err error) {
	s := &Servers{options: o}
	if o.Dir, err = filepath.Abs(o.Dir); err == nil {
		s.dir, err = os.MkdirTemp(o.Dir, "ashlar-idle-")
	}
	if err != nil {
		return nil, fmt.Errorf("want a writable directory: %w", err)
	}
	defer func() { err = errors.Join(err, s.Stop()) }()
	for _, a := range []struct {
		name, program string
		start         func(*side, context.Context) error
	}{
		{"Ashlar", o.Ashlar, (*side).singleAshlar},
		{"Ashlar, six disks", o.Ashlar, (*side).sixDisks},
		{"MinIO", o.MinIO, (*side).singleMinIO},
		{"Garage", o.Garage, (*side).singleGarage},
		{"SeaweedFS", o.SeaweedFS, (*side).singleSeaweedFS},
	} {
		if a.program == "" {
			continue
		}
		o.Progress("starting " + a.name)
		d := &side{Options: o, program: a.program, dir: filepath.Join(s.dir, a.name), stop: os.Kill,
			Server: peers.Server{Name: a.name, AccessKey: "GK" + randomHex(12), SecretKey: randomHex(32)}} // as Garage wants them
		s.sides = append(s.sides, d)
		took, err := d.timeStart(ctx, a.start)
		if err != nil {
			return nil, fmt.Errorf("%s did not start: %w", a.name, err)
		}
		all = append(all, Footprint{Name: a.name, Start: took})
	}
	o.Progress(fmt.Sprintf("waiting %v, then measuring for %v", settle, duration))
	before, err := s.usageAfter(ctx, settle)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	after, err := s.usageAfter(ctx, duration)
	elapsed := time.Since(began)
	for i := 0; err == nil && i < len(all); i++ {
		all[i].Cores, all[i].ResidentBytes = float64(after[i].CPU-before[i].CPU)/float64(elapsed), after[i].ResidentBytes
		all[i].Wakeups = float64(after[i].wakeups.Since(before[i].wakeups)) / elapsed.Seconds()
		all[i].DiskBytes, err = allocatedBytes(s.sides[i].data())
	}
	return all, err
}

func randomHex(bytes int) string {
	b := make([]byte, bytes)
	rand.Read(b)
	return fmt.Sprintf("%x", b)
}

func (s *side) data() string { return filepath.Join(s.dir, "data") }

func (s *side) timeStart(ctx context.Context, launch func(*side, context.Context) error) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	_, err := os.ReadFile(s.program) // into the page cache, as this program is
	if err = errors.Join(err, os.MkdirAll(s.data(), 0o700)); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := launch(s, ctx); err != nil {
		return 0, err
	}
	c, err := s3.NewClient(s.Endpoints[0], s.AccessKey, s.SecretKey, region, 30*time.Second)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	err = s.await(ctx, func() error {
		_, err := c.Do(http.MethodPut, "/idle", "")
		if err == nil || s3.Status(err) == http.StatusConflict {
			_, err = c.Send(http.MethodPut, "/idle/first", "", []byte("an object"))
		}
		return err
	})
	return time.Since(began), err
}

type usage struct {
	measure.Usage
	wakeups measure.Wakeups
}

func (s *Servers) usageAfter(ctx context.Context, wait time.Duration) (all []usage, err error) {
	if err := ashlar.Sleep(ctx, wait); err != nil {
		return nil, err
	}
	for _, d := range s.sides {
		var u usage
		if u.Usage, err = measure.ProcessesUsage(d.PIDs); err == nil {
			u.wakeups, err = measure.ProcessesWakeups(d.PIDs)
		}
		if err != nil {
			return nil, d.children[0].Failure(fmt.Errorf("%s has ended: %w", d.Name, err))
		}
		all = append(all, u)
	}
	return all, nil
}
