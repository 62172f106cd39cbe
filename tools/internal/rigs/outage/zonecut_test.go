package outage

import (
	"bytes"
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
// seen to be down, and what was under way has ended.
const noticeBound = 15 * time.Second

// zoneCutRounds bounds what is written during a cut of any length, so that two zones can hold it.
const zoneCutRounds = 200

// The shortest cut has shortCutRounds, which begin roundMin apart: two of them after noticeBound.
const shortCutRounds, roundMin = 5, noticeBound / 3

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
			during := writeDuring(t, g, objects, *zoneCutDuration)
			keys := slices.Clone(objects)
			for _, round := range during {
				keys = append(keys, round...)
			}
			devtest.Eventually(t, clustertest.HealBound, func() error {
				st, err := p.Status(t.Context())
				if err == nil && !clustertest.Raised(st, health.PartitionSuspected, "") {
					err = fmt.Errorf("the status does not report the cut: %+v", st.Codes)
				}
				return err
			})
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
	return clustertest.Samples(uint64(round), fmt.Sprint("during", round))
}

// writeDuring puts objects of all sizes and reads old and new ones for a while. It returns
// what was acknowledged of each round of samplesDuring, without the content, which would fill
// the memory.
func writeDuring(t *testing.T, g *s3.Client, old []clustertest.Object, d time.Duration) (rounds [][]clustertest.Object) {
	t.Helper()
	began, failed, puts, reads := time.Now(), 0, 0, 0
	late := func(what, key string, err error) {
		if failed++; time.Since(began) > noticeBound {
			t.Errorf("%s %s %.0f s after the cut: %v", what, key, time.Since(began).Seconds(), err)
		}
	}
	for n := 0; n < shortCutRounds || time.Since(began) < d; n++ {
		time.Sleep(time.Until(began.Add(max(d/zoneCutRounds, roundMin) * time.Duration(n))))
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
				if reads++; err != nil {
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
	}
	t.Logf("%d PUTs and %d GETs while a zone was cut off, %d failed, all within %v", puts, reads, failed, noticeBound)
	return rounds
}
