package importer

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/internal/importer/importplan"
)

// An interrupted final run and its repetition are one cut-over to the operator. Each keeps its own undo
// bucket, and the repetition's undo command names both.

// scope identifies what a final run imports. It is empty for other runs.
func (im *Import) scope() string {
	if !im.opt.Final {
		return ""
	}
	return importplan.Digest(im.plan.Source.ID, fmt.Sprint(slices.Sorted(slices.Values(im.opt.Buckets)), im.opt.Rename, im.opt.IdentitiesOnly), im.opt.Prefix)
}

// findInterrupted finds the user's unfinished runs that this one repeats. One that it cannot read keeps its own undo command.
func (im *Import) findInterrupted(ctx context.Context) {
	if !im.opt.Final || im.opt.DryRun {
		return
	}
	ids, runs, _ := im.undoableRuns(ctx)
	for _, id := range slices.Backward(ids) {
		if runs[id].Unfinished == im.scope() && im.checkMadeBySelf(ctx, id) == nil {
			im.keeper.repeats = append(im.keeper.repeats, id)
		}
	}
}

// undoIDs returns the runs that an undo of this one covers, the latest first.
func (k *keeper) undoIDs() []string {
	if !k.used.Load() {
		return k.repeats
	}
	return append([]string{k.id}, k.repeats...)
}

// UndoID names the run for Undo, with the interrupted runs that it repeats. It is empty if they kept nothing.
func (im *Import) UndoID() string { return strings.Join(im.keeper.undoIDs(), ",") }

// markFinished records that runs have ended, so that no later one repeats them. If that fails, the next
// run's undo command merely names one run more.
func (im *Import) markFinished(ctx context.Context, ids []string) {
	for _, id := range ids {
		if r, err := im.readUndoRecord(ctx, id); err == nil && r.Unfinished != "" && !im.opt.DryRun {
			r.Unfinished = ""
			_, _, _ = im.to.do(ctx, settingCall(http.MethodPut, replicator.UndoPrefix+id, replicator.SubresourceImport, mustJSON(r)))
		}
	}
}
