package minioiam

// A wildcard in an imported policy also matches buckets that its source never had. The report names them.

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"ashlar/tools/internal/provision/iamsync"
)

// exposure finds which of some buckets policies give access to. Conditions are assumed to allow it.
type exposure struct {
	buckets []string
	effects map[string]effect // by document
}

// effect has the buckets on which a policy allows something, and those on which it denies everything.
type effect struct{ allowed, denied []string }

func newExposure(buckets []string) *exposure {
	return &exposure{buckets: slices.Compact(slices.Sorted(slices.Values(buckets))), effects: map[string]effect{}}
}

// of returns the buckets that some policies together open. user is the name at MinIO, or "" for anybody.
func (x *exposure) of(user string, documents []string) []string {
	open := map[string]bool{}
	var closed []string
	for _, document := range documents {
		if user != "" {
			quoted, _ := json.Marshal(user) // a string
			name := string(quoted[1 : len(quoted)-1])
			document = strings.NewReplacer("${aws:username}", name, "${aws:userid}", name).Replace(document)
		}
		e := x.effectOf(document)
		for _, bucket := range e.allowed {
			open[bucket] = true
		}
		closed = append(closed, e.denied...)
	}
	for _, bucket := range closed {
		delete(open, bucket)
	}
	return slices.Sorted(maps.Keys(open))
}

func (x *exposure) effectOf(document string) effect {
	e, known := x.effects[document]
	if known {
		return e
	}
	statements, _ := parse([]byte(document)) // an empty document has none
	for _, s := range statements {
		allows := s.Effect == "Allow" && (len(s.NotAction) > 0 || slices.ContainsFunc(s.Action, concernsExistingBucket))
		deniesAll := s.Effect == "Deny" && len(s.Condition) == 0 && (slices.Contains(s.Action, "s3:*") || slices.Contains(s.Action, "*"))
		for _, bucket := range x.buckets {
			if allows && mayMatch(s, bucket) {
				e.allowed = append(e.allowed, bucket)
			} else if deniesAll && coversBucket(s.Resource, bucket) {
				e.denied = append(e.denied, bucket)
			}
		}
	}
	x.effects[document] = e
	return e
}

func concernsExistingBucket(action string) bool {
	return !strings.EqualFold(action, "s3:ListAllMyBuckets") && !strings.EqualFold(action, "s3:CreateBucket")
}

func (r *Part) reportOpen(item string, buckets []string) {
	if len(buckets) > 0 {
		r.report(Changed, item, "it can reach buckets that its import did not bring: "+strings.Join(buckets, ", ")+". Deny them in a policy of your own, or narrow its policies at the source")
	}
}

// reportReach names this source's users who can access other buckets, and other sources' users who can access these.
func (r *Part) reportReach(ctx context.Context) error {
	others := newExposure(r.run.Others)
	for source, p := range sorted(r.wants[kindUser]) {
		disabled := slices.ContainsFunc(p.groups, func(name string) bool { return r.wants[kindGroup][name].disabled })
		if p.err != nil || p.dormant || disabled {
			continue
		}
		documents := append(r.documentsOf(r.policiesOf(p)), p.document)
		if p.has != nil {
			own, err := r.storedDocuments(ctx, p.has)
			if err != nil {
				return err
			}
			documents = append(documents, own...)
		}
		r.reportOpen(kindUser.Item(source), others.of(source, documents))
	}
	for item, policies := range sorted(r.signOnGroups) {
		r.reportOpen(item, others.of("", r.documentsOf(policies)))
	}
	return r.reportOtherSources(ctx, func(u *iamsync.Entity) bool { return isImported(u) && !r.owned[u.Ref] })
}

func (r *Part) documentsOf(policies []string) (documents []string) {
	for _, name := range policies {
		documents = append(documents, r.wants[kindPolicy][name].document)
	}
	return documents
}

// storedDocuments returns a user's policies at the destination, without those that this run decides.
func (r *Part) storedDocuments(ctx context.Context, u *iamsync.Entity) (documents []string, err error) {
	if err := r.account.Load(ctx, u); err != nil {
		return nil, err
	}
	holders := []*iamsync.Entity{u}
	for _, name := range r.othersOf(kindGroup, u.Groups) {
		if g := r.account.Find(kindGroup, name); g != nil {
			holders = append(holders, g)
		}
	}
	for _, holder := range holders {
		if err := r.account.Load(ctx, holder); err != nil {
			return nil, err
		}
		for name, document := range holder.Inline {
			if !r.owned[holder.Ref] || name != rootPolicy && name != suspendedPolicy {
				documents = append(documents, document)
			}
		}
		for _, name := range r.othersOf(kindPolicy, holder.Policies) {
			if e := r.account.Find(kindPolicy, name); e != nil {
				if err := r.account.Load(ctx, e); err != nil {
					return nil, err
				}
				documents = append(documents, e.Document)
			}
		}
	}
	return documents, nil
}

func (r *Part) reportOtherSources(ctx context.Context, isOther func(*iamsync.Entity) bool) error {
	brought := newExposure(slices.Collect(maps.Values(r.run.Buckets)))
	for _, u := range r.account.All(kindUser) {
		if len(brought.buckets) == 0 || !isOther(u) {
			continue
		}
		documents, err := r.storedDocuments(ctx, u)
		if err != nil {
			return err
		}
		r.reportOpen(kindUser.Item(u.Name), brought.of(minioName(u), documents))
	}
	return nil
}

// planWithoutExport only reports. A key that may import buckets need not be allowed to read identities.
func (r *Part) planWithoutExport(ctx context.Context) (err error) {
	if r.account, err = iamsync.Read(ctx, r.client); err == nil {
		err = r.reportOtherSources(ctx, func(u *iamsync.Entity) bool {
			source, _ := sourceOf(u)
			return source != "" && !recordOf(u).resembles(r.currentRecord())
		})
	}
	if err != nil && ctx.Err() == nil {
		r.report(Note, identitiesItem, "it is not known whether users of other imports can reach these buckets: "+err.Error())
	}
	return ctx.Err()
}
