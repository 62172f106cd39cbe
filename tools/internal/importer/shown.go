package importer

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"ashlar/tools/internal/importer/importplan"
)

// --accept-removals gives a number, and names no versions. By itself it would also cover other removals than
// those that the operator has seen. So a run that stops at such guards notes their codes, and until a final
// run has ended, the option accepts no others. The note is a file on this machine, because a stopped run
// does not write to the destination.

func (im *Import) shownFile() string {
	return filepath.Join(im.opt.ShownDir, importplan.Digest(im.to.Endpoint, im.from.Endpoint))
}

// readShown returns the codes that stopped runs have noted.
func (im *Import) readShown() []string {
	if im.opt.ShownDir == "" || !im.opt.Final {
		return nil
	}
	text, _ := os.ReadFile(im.shownFile()) // a run that could not write it has said so
	return strings.Fields(string(text))
}

func (im *Import) noteShown(stopped []importplan.Stopped) {
	codes := slices.Clone(im.plan.Shown)
	for _, s := range stopped {
		if s.Removals > 0 && !slices.Contains(codes, s.Accept) {
			codes = append(codes, s.Accept)
		}
	}
	if im.opt.ShownDir == "" || !im.opt.Final || len(codes) == len(im.plan.Shown) {
		return
	}
	err := os.MkdirAll(im.opt.ShownDir, 0o700)
	if err == nil {
		err = os.WriteFile(im.shownFile(), []byte(strings.Join(codes, "\n")+"\n"), 0o600)
	}
	if err != nil {
		im.notice(Notice{Type: Note, Item: "--accept-removals", Reason: "it would also cover other removals than these, so use --accept-source-change: " + err.Error()})
	}
}

// forgetShown runs at the end of a run. A file that stays costs the next run one stop.
func (im *Import) forgetShown() {
	if len(im.plan.Shown) > 0 && !im.opt.DryRun {
		_ = os.Remove(im.shownFile())
	}
}
