package sitesync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// Conflicts stay at the site that has found them, also when it becomes the standby. So the
// commands ask both. Two-way bucket replication writes the same rows, in any cluster.

// conflictPage returns conflicts from a shard and key on. rep.Shard is negative at the end.
func (s *Service) conflictPage(ctx context.Context, req *request, rep *reply) error {
	scan := meta.ScanRequest{Start: writegate.Key(writegate.SortConflict, req.After...), End: writegate.Key(writegate.SortConflict + 1), Limit: pageRows}
	if req.ID != "" {
		scan.Start = writegate.Key(writegate.SortConflict, []byte(req.ID)...)
		scan.End = append(scan.Start[:len(scan.Start):len(scan.Start)], 0)
	}
	for rep.Shard = max(req.Shard, 0); rep.Shard < s.rows.Shards(); rep.Shard++ {
		page, err := s.rows.Scan(ctx, ashlar.ShardID(rep.Shard), scan)
		if err != nil {
			return err
		}
		for _, r := range page.Rows {
			var c replication.Conflict
			if err := json.Unmarshal(r.Value, &c); err != nil {
				return ashlar.E("site: conflict", fmt.Sprintf("key=%q", r.Key), ashlar.Corrupt, err)
			}
			rep.Conflicts = append(rep.Conflicts, c)
		}
		if page.Next != nil {
			rep.Last = page.Next[2:]
			return nil
		}
		if req.ID == "" {
			scan.Start = writegate.Key(writegate.SortConflict)
		}
		if len(rep.Conflicts) >= pageRows {
			rep.Shard++
			return nil
		}
	}
	rep.Shard = -1
	return nil
}

// errUnasked says that the conflicts of the other site are missing.
var errUnasked = errors.New("the other site could not be asked for its conflicts")

// eachConflict calls fn for the conflicts of both sites, or for the one with an id.
func (s *Service) eachConflict(ctx context.Context, id string, fn func(c *replication.Conflict, there bool) error) error {
	st, err := s.current(ctx)
	if err != nil {
		return err
	}
	for _, there := range []bool{false, true} {
		for req := (request{ID: id}); req.Shard >= 0 && (!there || st.paired()); {
			rep := &reply{}
			if !there {
				err = s.conflictPage(ctx, &req, rep)
			} else if rep, err = s.ask(ctx, st, opConflicts, req); err != nil {
				err = fmt.Errorf("%w: %v", errUnasked, err)
			}
			if err != nil {
				return err
			}
			for _, c := range rep.Conflicts {
				for _, v := range []*replication.ConflictVersion{c.Current, c.Other} {
					if v != nil && there {
						v.Remote = !v.Remote
					}
				}
				if err := fn(&c, there); err != nil {
					return err
				}
			}
			req.Shard, req.After = rep.Shard, rep.Last
		}
	}
	return nil
}

// Conflicts emits the conflicts of both sites. The last line has End, and Error if the other site
// could not be asked.
func (s *Service) Conflicts(ctx context.Context, emit func(replication.SiteLine) error) error {
	err := s.eachConflict(ctx, "", func(c *replication.Conflict, _ bool) error { return emit(replication.SiteLine{Conflict: c}) })
	if err != nil && !errors.Is(err, errUnasked) {
		return err
	}
	return emit(replication.SiteLine{End: true, Error: textOf(err)})
}

// Resolve ends a conflict. With choose, its other side is put in force first.
func (s *Service) Resolve(ctx context.Context, id string, choose bool) error {
	const idBytes = 16
	var found *replication.Conflict
	var err error
	if len(id) == idBytes {
		err = s.eachConflict(ctx, id, func(c *replication.Conflict, _ bool) error {
			found = c
			return nil
		})
	}
	switch {
	case err != nil && !errors.Is(err, errUnasked):
		return err
	case found == nil && err != nil:
		return operatorError("This site has no conflict %.40q, and %v.", id, err)
	case found == nil:
		return operatorError("There is no conflict %.40q. `ashlar site conflicts` lists them.", id)
	}
	reachable := err == nil
	if choose {
		switch err := s.objects.Choose(ctx, found); {
		case errors.Is(err, sitestore.ErrNoChoice):
			return operatorError("Nothing was changed: %v.", sitestore.ErrNoChoice)
		case errors.Is(err, sitestore.ErrChoiceDestroys) && found.Unseen:
			return operatorError("Nothing was changed: %v. Delete the key yourself if you want that, and dismiss the conflict.", sitestore.ErrChoiceDestroys)
		case errors.Is(err, sitestore.ErrChoiceDestroys):
			return operatorError("Nothing was changed: %v. Enable versioning for the bucket and choose again, or dismiss the conflict.", sitestore.ErrChoiceDestroys)
		case errors.Is(err, store.ErrPreconditionFailed):
			return operatorError("The key has changed since the conflict, so nothing was chosen. Copy the version that you want, and dismiss the conflict.")
		case errors.Is(err, store.ErrNoSuchVersion), errors.Is(err, store.ErrNoSuchBucket):
			return operatorError("The version was deleted since the conflict. Dismiss the conflict.")
		case err != nil:
			return err
		}
	}
	if err := s.dismissHere(ctx, id); err != nil {
		return err
	}
	st, err := s.current(ctx)
	if err == nil && st.paired() && reachable {
		_, err = s.ask(ctx, st, opDismiss, request{ID: id})
	}
	return err
}

// DismissDeletions ends the conflicts about kept versions in some buckets, or in all, and counts them.
func (s *Service) DismissDeletions(ctx context.Context, buckets []string) (count int64, err error) {
	st, err := s.current(ctx)
	if err != nil {
		return 0, err
	}
	var dismissing errgroup.Group
	dismissing.SetLimit(atOnce)
	err = s.eachConflict(ctx, "", func(c *replication.Conflict, there bool) error {
		if c.Kind != replication.ConflictDeletion || len(buckets) > 0 && !slices.Contains(buckets, c.Bucket) {
			return nil
		}
		count++
		dismissing.Go(func() error {
			if !there {
				return s.dismissHere(ctx, c.ID)
			}
			_, err := s.ask(ctx, st, opDismiss, request{ID: c.ID})
			return err
		})
		return nil
	})
	if errors.Is(err, errUnasked) { // as after a forced promotion; the list says so
		err = nil
	}
	return count, errors.Join(err, dismissing.Wait())
}

func (s *Service) dismissHere(ctx context.Context, id string) error {
	key := writegate.Key(writegate.SortConflict, []byte(id)...)
	return parallel.Try(atOnce, s.rows.Shards(), func(shard int) error {
		if r, err := s.rows.Get(ctx, ashlar.ShardID(shard), key); r == nil {
			return err
		}
		return s.rows.Commit(ctx, ashlar.ShardID(shard), &meta.Txn{Deletes: [][]byte{key}})
	})
}

func (s *Service) hasConflicts(ctx context.Context) (bool, error) {
	for shard := range ashlar.ShardID(s.rows.Shards()) {
		page, err := s.rows.Scan(ctx, shard, meta.ScanRequest{Start: writegate.Key(writegate.SortConflict), End: writegate.Key(writegate.SortConflict + 1), Limit: 1, KeysOnly: true})
		if err != nil || len(page.Rows) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// lookForConflicts notes for the health status whether there are any.
func (s *Service) lookForConflicts(ctx context.Context) error {
	found, err := s.hasConflicts(ctx)
	if err == nil {
		_, err = s.update(ctx, func(st *state) error {
			st.Conflicts = found
			return nil
		})
	}
	return err
}
