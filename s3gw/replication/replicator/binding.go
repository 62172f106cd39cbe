package replicator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const bindingsMax = 64

// checkDestination checks an entry of allowed-destinations: [ACCOUNT/]SOURCE:DESTINATION.
func checkDestination(entry string) error {
	source, destination, _ := strings.Cut(entry, ":")
	if account, bucket, ok := strings.Cut(source, "/"); ok && account != "" && strings.Trim(account, "0123456789") == "" {
		source = bucket
	}
	if source == "" || destination == "" || strings.ContainsAny(source+destination, `:/\[]? `) {
		return fmt.Errorf("allowed-destinations has %q: want SOURCE:DESTINATION or ACCOUNT-ID/SOURCE:DESTINATION, with bucket names that may contain *", entry)
	}
	return nil
}

// allows reports whether allowed-destinations lets a bucket of an account write to a destination.
func (t *Target) allows(account, source, destination string) bool {
	return slices.ContainsFunc(t.Destinations, func(entry string) bool {
		ok, _ := path.Match(strings.TrimPrefix(entry, account+"/"), source+":"+destination)
		return ok
	})
}

// awaitsOperator reports whether a destination of a bucket is neither bound nor allowed.
func (r *Replicator) awaitsOperator(b *store.Access, to *replication.Remote) bool {
	t := r.targets[to.Target]
	return to.Unlisted && (t == nil || !t.allows(r.AccountID(b.Owner), b.Name, to.Bucket))
}

func bindingsOf(b *store.Access) (list []replication.Remote, err error) {
	if setting := b.Setting(replication.BindingsSetting); setting != nil {
		err = json.Unmarshal(setting, &list)
	}
	return list, err
}

// sameBucket reports whether two remotes may be one bucket.
func (r *Replicator) sameBucket(a, b *replication.Remote) bool {
	if x, y := r.targets[a.Target], r.targets[b.Target]; a.Bucket != b.Bucket || a.Target != b.Target && (x == nil || y == nil || x.base.Host != y.base.Host) {
		return false
	}
	return a.Identity == b.Identity || a.Identity == "" || b.Identity == ""
}

// holders looks for the buckets that a destination is bound to. It is bound if the author
// has one of them; rival names one that the author does not have.
func (r *Replicator) holders(ctx context.Context, source *store.Access, to *replication.Remote, by *Author) (bound bool, rival string, err error) {
	wholeAccount := by.MayWrite("")
	err = r.source.EachSource(ctx, to.Bucket, func(b *store.Access) error {
		list, errBindings := bindingsOf(b)
		c, errRules := replication.Decode(b.Setting(replication.Setting))
		if c != nil {
			for _, named := range c.Remotes {
				if !r.awaitsOperator(b, &named) {
					named.Identity = "" // rules write to whichever bucket has the name
					list = append(list, named)
				}
			}
		}
		switch {
		case !slices.ContainsFunc(list, func(other replication.Remote) bool { return r.sameBucket(to, &other) }):
		case b.ID == source.ID, b.Owner == source.Owner && wholeAccount:
			bound = true
		default:
			rival = b.Name
		}
		return errors.Join(errBindings, errRules)
	})
	return bound, rival, err
}

// reserve binds destinations and then looks for rivals again: of two buckets that ask at the
// same time, at least one sees the other.
func (r *Replicator) reserve(ctx context.Context, b *store.Access, list []replication.Remote, by *Author) error {
	if err := r.bind(ctx, b, list); err != nil {
		return err
	}
	for _, to := range list {
		if _, rival, err := r.holders(ctx, b, &to, by); err != nil {
			return err
		} else if rival != "" {
			if err := r.changeBindings(ctx, b, []replication.Remote{to}, nil); err != nil {
				return err
			}
			return s3.E(s3.InvalidRequest, fmt.Sprintf("Another bucket has just asked for the destination %s.", &to))
		}
	}
	return nil
}

// bind records destinations of a bucket, unless they are recorded.
func (r *Replicator) bind(ctx context.Context, b *store.Access, list []replication.Remote) error {
	have, err := bindingsOf(b)
	var missing []replication.Remote
	for _, to := range list {
		if r.awaitsOperator(b, &to) {
			continue
		}
		if to = (replication.Remote{Target: to.Target, Bucket: to.Bucket, Identity: to.Identity}); to.Identity != noBucket && !slices.Contains(have, to) {
			missing = append(missing, to)
		}
	}
	if err != nil || len(missing) == 0 {
		return err
	}
	return r.changeBindings(ctx, b, missing, missing)
}

func (r *Replicator) changeBindings(ctx context.Context, b *store.Access, remove, add []replication.Remote) error {
	return r.source.ChangeSetting(ctx, b.Name, replication.BindingsSetting, func(now store.Access) ([]byte, error) {
		list, err := bindingsOf(&now)
		if err != nil {
			return nil, err
		}
		if now.ID != b.ID {
			return nil, store.ErrNoSuchBucket
		}
		list = append(slices.DeleteFunc(list, func(old replication.Remote) bool {
			return slices.ContainsFunc(remove, func(to replication.Remote) bool { return to.ID() == old.ID() })
		}), add...)
		return json.Marshal(list[max(len(list)-bindingsMax, 0):])
	})
}
