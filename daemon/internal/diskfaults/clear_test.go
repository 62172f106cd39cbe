package diskfaults

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// Faults, heartbeats, commands and their delivery come in any order. The leader's clock jumps, and the daemon
// restarts with any earlier file. The model has the step of each kind's last fault, or 0.
func TestAClearRemovesOnlyWhatWasReported(t *testing.T) {
	type model [kinds]int
	type message struct {
		text  string
		model model
	}
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h, files := &History{}, []message{{text: "{}"}}
		var want model
		var reported, command message
		for step := 1; step <= 100; step++ {
			switch rng.IntN(10) {
			case 0, 1:
				reported = message{h.Stamps(), want}
			case 2:
				command = reported
			case 3, 4:
				h.Clear(start.Add(time.Duration(rng.Int64N(1e15))), command.text)
				for k := range kinds {
					if want[k] == command.model[k] {
						want[k] = 0
					}
				}
			case 5:
				text, _ := json.Marshal(h.r)
				files = append(files, message{string(text), want})
				file := files[rng.IntN(len(files))]
				h, want = &History{}, file.model
				want[sinceOpening] = 0
				if err := json.Unmarshal([]byte(file.text), &h.r); err != nil {
					t.Fatal(err)
				}
			default:
				k := rng.IntN(int(kinds))
				ways := waysToFail(h, step)[k]
				ways[rng.IntN(len(ways))]()
				want[k] = step
			}
			for k, has := range presentKinds(h.r) {
				if has != (want[k] > 0) {
					t.Fatalf("seed %d, step %d, kind %d: %+v, want %v", seed, step, k, h.r, want)
				}
			}
		}
	}
}

func waysToFail(h *History, step int) [kinds][]func() {
	return [kinds][]func(){
		failedRequests: {func() { h.AddErrors(step%3, 1) }},
		badBlocks:      {func() { h.AddBadBlock(0) }},
		otherErrors:    {h.AddOtherError},
		corruption:     {func() { h.AddCorruption(int64(step), true) }, func() { h.AddCorruptLabels(1) }},
		outages:        {func() { h.AddOutage(start) }},
		slowness:       {func() { h.SetSlow(fmt.Sprint(step), start) }},
		overwriting:    {func() { h.SetOverwritten("zeros") }, func() { h.SetErased("zeros") }},
		sinceOpening:   {func() { h.Opened(1) }, h.SetOtherOwner},
	}
}

func presentKinds(r record) [kinds]bool {
	return [kinds]bool{
		failedRequests: r.Errors != [3]uint64{},
		badBlocks:      r.BadBlocks > 0,
		otherErrors:    r.OtherErrors > 0,
		corruption:     r.CorruptRecords > 0,
		outages:        r.Outages > 0 || r.Flapping,
		slowness:       r.Slow != "",
		overwriting:    r.Overwritten != "" || r.Erased,
		sinceOpening:   r.lostRecords > 0 || r.otherOwner,
	}
}
