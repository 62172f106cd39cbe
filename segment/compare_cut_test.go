package segment

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// A power cut is no snapshot. If the comparison took it for one, the start would be slow, and the
// status would say that the disk was set back.
func TestPowerCutsKeepTheIndex(t *testing.T) {
	t.Parallel()
	seeds := racetest.Scaled[uint64](8, 3)
	if testing.Short() || integrationtest.Reduced(t) {
		seeds = 2
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 56))
		dev, fs := simdev.New(2*format.EndBytes+30*format.SegmentBytesMin, 512, seed), vfs.NewCrashableMem()
		var messages bytes.Buffer
		opt := crashOptions(nil, plant{})
		opt.Writers = 1 + int(seed%3)
		opt.Log = slog.New(slog.NewTextHandler(&messages, &slog.HandlerOptions{Level: slog.LevelWarn}))
		for cut := range racetest.Scaled(integrationtest.Scaled(t, 60, 20), 6) {
			rebuilt := false
			opt.hooks.fs, opt.Progress = fs, func(int, int) { rebuilt = true }
			messages.Reset()
			l, err := Open(t.Context(), dev, opt)
			if err != nil {
				t.Fatalf("seed %d, cut %d: %v", seed, cut, err)
			}
			dev.DieAfter(rng.IntN([]int{3, 40}[rng.IntN(2)]))
			writeUntilFailure(t, l, rng)
			l.Close() // it fails with the device
			if rebuilt && cut > 0 {
				t.Errorf("seed %d, cut %d: the index was rebuilt\n%s", seed, cut, &messages)
				break
			}
			dev = dev.Reboot(50 * rng.IntN(3))
			fs = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100 * rng.IntN(2), RNG: rng})
		}
	}
}

func writeUntilFailure(t *testing.T, l *Log, rng *rand.Rand) {
	for err := error(nil); err == nil; {
		switch key := uint8(rng.IntN(12)); rng.IntN(6) {
		case 0:
			err = l.Compact(t.Context())
		case 1:
			err = l.Delete(t.Context(), imageRecord(key, 1).Key)
		default:
			err = l.Append(t.Context(), imageRecord(key, 1+rng.Uint64N(1<<20)))
		}
	}
}
