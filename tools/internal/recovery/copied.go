package recovery

// A disk file that was copied while it was in use can lack any record, however old: compaction may have moved it
// from a part that was not copied yet to one that was. A journal can so lose its end without a trace. Only the rows
// of a metadata store show which objects such a copy should have.

import "slices"

// RejectCopy fails for a copy whose metadata store cannot be used for some cause, unless the operator insists.
func (r *Run) RejectCopy(cause, remedy string) error {
	if !r.Copied {
		return nil
	}
	problem := "was made while the store ran, and " + cause + ". So objects of any age may be missing, and cannot be named"
	if r.AcceptIncompleteCopy {
		r.Problem("This copy " + problem + ".")
		return nil
	}
	return &Advice{
		Problem: "this copy is rejected, because it " + problem,
		Next:    remedy + "; if that is impossible, `" + r.again() + " --accept-incomplete-copy` recovers what is left",
	}
}

// anyLaterChangeDoubt is the Doubt of a shard of which a copy has only the journal.
const anyLaterChangeDoubt = "any later change"

// doubtCopy withdraws what the findings promise of a copy's journals.
func (r *Run) doubtCopy(f *Findings) error {
	if !r.Copied {
		return nil
	}
	for i := range f.Shards {
		switch sh := &f.Shards[i]; {
		case !sh.hasReplica:
			sh.Exact, sh.Doubt = false, anyLaterChangeDoubt
		case sh.Exact:
			sh.Exact, sh.Doubt = false, "changes from the time of the copy"
		}
	}
	if !slices.ContainsFunc(f.Shards, func(sh Shard) bool { return !sh.hasReplica }) {
		return nil
	}
	cause := "its metadata store cannot be used"
	if f.listAgain == nil {
		cause += " without the placement member's directory, which is missing or damaged"
	}
	return r.RejectCopy(cause, "restore another backup to an empty volume or directory")
}
