package drives

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"ashlar"
	"ashlar/diskmgr/probe"
	"ashlar/diskmgr/smart"
	"ashlar/tools/internal/cli/ui"
)

// BurnIn writes and verifies all of a blank device, and leaves it blank.
func (h *Host) BurnIn(ctx context.Context, path string) error {
	if err := CheckResponding(path); err != nil {
		return err
	}
	dev, f, err := h.holdBlank(ctx, path)
	if err != nil {
		return err
	}
	defer dev.Close()
	fill, err := randomPattern()
	if err != nil {
		return err
	}
	if why := UnknownContent(f); why != "" && h.Unattended {
		return rejected("%s %s, and may hold data: to overwrite it, run the command without --yes", path, why)
	}
	if why := Caution(f); why != "" {
		fmt.Fprintf(h.Out, "%s %s, and may hold data.\n", path, why)
	}
	if err := h.Confirm(fmt.Sprintf("Overwrite all of %s to test it?", describe(f.Device))); err != nil {
		return err
	}
	before := h.showSmart(ctx, f.Device, "before")
	written, read, err := h.writeAndVerify(ctx, dev, fill)
	err = errors.Join(err, wipe(dev, ends(dev))) // random bytes there would look like an encrypted volume
	if ctx.Err() != nil {
		return ctx.Err()
	}
	problems := smartProblems(before, h.showSmart(ctx, f.Device, "after"))
	if err != nil {
		problems = append(problems, err.Error())
	} else if failed := written.failedChunks + read.failedChunks; failed > 0 {
		problems = append(problems, ui.Count(failed, "request")+" failed or returned wrong bytes")
	}
	if len(problems) > 0 {
		return fmt.Errorf("%s has failed the test: %s. Check its cable and cooling, or use another drive", path, strings.Join(problems, "; "))
	}
	_, err = fmt.Fprintf(h.Out, "%s has passed the test, and is blank.\nNext:  ashlar disk claim %s\n", path, ui.ShellWord(path))
	return err
}

// randomPattern differs for each block and each test, so that no drive can compress it or have it already.
func randomPattern() (pattern, error) {
	key := ashlar.NewID()
	block, err := aes.NewCipher(key[:])
	return func(p []byte, off int64) {
		counter := binary.BigEndian.AppendUint64(make([]byte, 8), uint64(off/aes.BlockSize))
		clear(p)
		cipher.NewCTR(block, counter).XORKeyStream(p, p)
	}, err
}

// showSmart prints a drive's SMART data. It returns nil if there is none.
func (h *Host) showSmart(ctx context.Context, d probe.Device, when string) *smart.Facts {
	facts, err := askSmart(ctx, d)
	if err != nil {
		fmt.Fprintf(h.Out, "  SMART %-7s not available: %s\n", when, ui.Escape(err.Error()))
		return nil
	}
	fmt.Fprintf(h.Out, "  SMART %-7s %s\n", when, facts.Summary())
	return &facts
}

func askSmart(ctx context.Context, d probe.Device) (smart.Facts, error) {
	if !isDevice(d.Path) {
		return smart.Facts{}, errors.New("it is a file")
	}
	tool, err := smart.Tool()
	if err != nil {
		return smart.Facts{}, err
	}
	return smart.Ask(ctx, tool, cmp.Or(d.Drive, Resolve(d.Path)))
}

// smartProblems accepts the old errors of a used drive, but no new ones.
func smartProblems(before, after *smart.Facts) (problems []string) {
	if before == nil || after == nil {
		if only := cmp.Or(before, after); only != nil {
			return only.Concerns()
		}
		return nil
	}
	from, to := before.ComparableWith(after), after.ComparableWith(before)
	for _, count := range []struct {
		name          string
		before, after int64
	}{
		{"reallocated sectors", from.Reallocated, to.Reallocated},
		{"uncorrectable errors", from.Uncorrectable, to.Uncorrectable},
		{"link CRC errors", from.LinkCRC, to.LinkCRC},
	} {
		if count.before != smart.Unknown && count.after > count.before {
			problems = append(problems, fmt.Sprintf("its %s grew from %d to %d", count.name, count.before, count.after))
		}
	}
	rest := *after
	rest.Stable.Reallocated, rest.Stable.Uncorrectable = true, true
	return append(problems, rest.Concerns()...)
}
