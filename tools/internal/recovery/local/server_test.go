package local

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"ashlar/tools/internal/recovery"
)

func TestOpenDirectories(t *testing.T) {
	files := []string{"/srv/a/ashlar.disk", "/srv/b/ashlar.disk"}
	for _, dry := range []bool{false, true} {
		r := &Recovery{Run: recovery.Run{Out: io.Discard, DryRun: dry}}
		var opened []string
		open := func(_ context.Context, file string) (restart bool, err error) {
			opened = append(opened, file)
			return false, nil
		}
		if err := r.openDirectories(t.Context(), nil, open); err != nil || r.Changed {
			t.Errorf("dry run %v without closed directories: changed %v, %v", dry, r.Changed, err)
		}
		err := r.openDirectories(t.Context(), files, open)
		switch {
		case dry && (!errors.Is(err, recovery.ErrDryRun) || r.Changed || opened != nil || len(r.Explain(err).Plan) != len(files)):
			t.Errorf("the dry run has opened %q, and reports %+v", opened, r.Explain(err))
		case !dry && (err != nil || !r.Changed || !slices.Equal(opened, files)):
			t.Errorf("opened %q, changed %v, %v", opened, r.Changed, err)
		}
	}
}

func TestTheAdviceNamesWhatHasChanged(t *testing.T) {
	open := func(context.Context, string) (restart bool, err error) { return false, nil }
	for _, returned := range []bool{false, true} {
		r := &Recovery{Run: recovery.Run{Out: io.Discard}}
		r.Changed = returned
		err := r.openAndAdvise(t.Context(), []string{"/srv/a/ashlar.disk"}, open)
		var advice *recovery.Advice
		if !errors.As(err, &advice) || (advice.Problem == returnedToBackup) != returned {
			t.Errorf("files returned to the backup %v: %v", returned, err)
		}
	}
}
