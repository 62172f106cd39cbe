package recovery

import (
	"cmp"
	"context"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam/directory"
)

// reviveOwners saves what it adds to the report, because no further run finds those accounts.
func (r *Run) reviveOwners(ctx context.Context, rows meta.Store, rep *Report) error {
	var said []string
	err := directory.ReviveOwners(ctx, rows, func(done string) { said = append(said, done) })
	if len(said) == 0 {
		return err
	}
	rep.addAccounts(said)
	return cmp.Or(err, r.keepDone(r.Place.Map(), rep))
}

func (r *Report) addAccounts(said []string) {
	r.Accounts = slices.Concat(r.Accounts, without(said, r.Accounts))
}
