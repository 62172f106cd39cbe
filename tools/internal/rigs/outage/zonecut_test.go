//go:build integration

package outage

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/network"
)

var zoneCutDuration = flag.Duration("zonecut.duration", 0, "how long TestZoneIsCutOff cuts a zone off, at least")

// noticeBound is how long requests may fail after a zone was cut off: until its hosts are
// seen to be down, and what was under way has ended. Only a campaign, which has the machine to itself, demands it.
const noticeBound = 15 * time.Second

// zoneCutRounds bounds what is written during a cut of any length, so that two zones can hold it.
const zoneCutRounds = 200

// Rounds begin at least roundMin apart. A cut has strictRounds or more in which no request may fail.
const strictRounds, roundMin = 2, 2500 * time.Millisecond

// TestZoneIsCutOff cuts one zone of three off while clients write and read objects of all
// sizes. The zone's disks are never marked out, so stripes go to handoff disks for a while; when the
// network is back every piece moves to its position.
func TestZoneIsCutOff(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("the processes are put into network namespaces, which needs root")
	}
	for _, code := range []ashlar.Code{{K: 4, M: 2}, {K: 8, M: 4}} {
		t.Run(code.String(), func(t *testing.T) {
			t.Parallel()
			cfg := clustertest.Config(t)
			cfg.MissingAfter = clustertest.MissingSoon
			cfg.Profile, cfg.Members, cfg.Gateways = code, 3, 1
			if *zoneCutDuration == 0 {
				cfg.Disks = int(code.M) // two zones still have more disks than a stripe has pieces
			}
			clustertest.AttachLoops(t, &cfg)
			p, err := dev.StartProcesses(t.Context(), cfg, dev.Options{Program: devtest.Program(t), Isolate: true})
			if err != nil {
				devtest.PrintLogs(t, cfg.Dir)
				t.Fatal(err)
			}
			t.Cleanup(p.Close)
			g := clustertest.S3Client(t, p.S3(), cfg)
			clustertest.MakeBucket(t, g)
			objects := clustertest.Samples(51, "before")
			clustertest.PutAll(t, g, objects)
			devtest.AwaitHealthy(t, clustertest.HealBound, p.Status)

			cut := links(p, func(name string) bool { return strings.HasPrefix(name, "c") || name == "p3" })
			for _, l := range cut {
				if err := p.Cut(l[0], l[1]); err != nil {
					t.Fatal(err)
				}
			}
			reported := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				st, err := p.Status(ctx)
				if err == nil && !clustertest.Raised(st, health.PartitionSuspected, "") {
					err = fmt.Errorf("the status does not report the cut: %+v", st.Codes)
				}
				return err
			}
			during := writeDuring(t, g, objects, *zoneCutDuration, reported)
			keys := slices.Clone(objects)
			for _, round := range during {
				keys = append(keys, round...)
			}
			devtest.Eventually(t, clustertest.HealBound, reported)
			for _, l := range cut {
				if err := p.Mend(l[0], l[1]); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			in := clustertest.NewInspector(t, p.Placement())
			devtest.Eventually(t, max(2*clustertest.HealBound, 3**zoneCutDuration), func() error {
				st, err := p.Status(t.Context())
				if err == nil && st.Verdict != health.Healthy {
					err = errors.New(string(st.Verdict))
				}
				return errors.Join(err, in.Whole(t.Context(), keys))
			})
			t.Logf("every piece of %d objects was at its seat %.0f s after the cut", len(keys), time.Since(began).Seconds())
			clustertest.CheckAll(t, g, objects, "in the end")
			for n, round := range during {
				for _, o := range samplesDuring(n) {
					if slices.ContainsFunc(round, func(has clustertest.Object) bool { return has.Key == o.Key }) {
						clustertest.CheckOne(t, g, o, "in the end")
					}
				}
			}
		})
	}
}

// links lists the pairs of processes, both ways, of which one is cut off.
func links(p *dev.Processes, cutOff func(name string) bool) (all [][2]string) {
	names := slices.Concat(p.MemberNames(), p.HostNames(), p.GatewayNames(), []string{network.Outside})
	for _, a := range names {
		for _, b := range names {
			if cutOff(a) != cutOff(b) {
				all = append(all, [2]string{a, b})
			}
		}
	}
	return all
}

func samplesDuring(round int) []clustertest.Object {
	if *zoneCutDuration == 0 && round%2 == 1 {
		return clustertest.ShortSamples(uint64(round), fmt.Sprint("during", round))
	}
	return clustertest.Samples(uint64(round), fmt.Sprint("during", round))
}

// writeDuring puts objects of all sizes and reads old and new ones for a while. It returns
// what was acknowledged of each round of samplesDuring, without the content, which would fill
// the memory. Requests may fail until a round has succeeded and the cut is reported.
func writeDuring(t *testing.T, g *s3.Client, old []clustertest.Object, d time.Duration, reported func() error) (rounds [][]clustertest.Object) {
	t.Helper()
	began, failed, puts, reads := time.Now(), 0, 0, 0
	settled, strict := false, 0
	late := func(what, key string, err error) {
		failed++
		if settled || d > 0 && time.Since(began) > noticeBound {
			t.Errorf("%s %s %.0f s after the cut: %v", what, key, time.Since(began).Seconds(), err)
		}
	}
	for n := 0; strict < strictRounds || time.Since(began) < d; n++ {
		time.Sleep(time.Until(began.Add(max(d/zoneCutRounds, roundMin) * time.Duration(n))))
		failedBefore := failed
		var round []clustertest.Object
		for _, o := range samplesDuring(n) {
			ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "PUT "+o.Key)
			err := clustertest.Put(ctx, g, o)
			done()
			if err != nil {
				late("PUT", o.Key, err)
			} else {
				round = append(round, o)
				puts++
			}
			wants := []clustertest.Object{old[n%len(old)]}
			if len(round) > 0 {
				wants = append(wants, round[max(0, len(round)-1-n%3)])
			}
			for _, want := range wants {
				ctx, done := clustertest.Bounded(t, clustertest.RequestBound, "GET "+want.Key)
				b, err := clustertest.Get(ctx, g, want.Key, "")
				done()
				reads++
				if err != nil {
					late("GET", want.Key, err)
				} else if !bytes.Equal(b, want.Body) {
					t.Errorf("GET %s: wrong bytes", want.Key)
				}
			}
		}
		for i := range round {
			round[i].Body = nil
		}
		rounds = append(rounds, round)
		switch {
		case settled:
			strict++
		case failed == failedBefore && reported() == nil:
			settled = true
		case time.Since(began) > clustertest.HealBound:
			t.Fatalf("the cluster does not settle: %d requests of the last round failed; %v", failed-failedBefore, reported())
		}
	}
	t.Logf("%d PUTs and %d GETs while a zone was cut off, %d failed", puts, reads, failed)
	return rounds
}
