package minioiam

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/policy"
	"ashlar/tools/identity"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

const (
	kindUser   = iamsync.KindUser
	kindGroup  = iamsync.KindGroup
	kindPolicy = iamsync.KindPolicy
)

// The inline policies that the import sets.
const (
	// rootPolicy is for the user that represents MinIO's root and holds its service accounts.
	rootPolicy = minioapi.RootPolicy
	// suspendedPolicy denies a user everything while its permissions are incomplete.
	suspendedPolicy = "minio-suspended"
	// disabledPolicy denies a disabled group's members everything, as MinIO does.
	disabledPolicy = minioapi.DisabledPolicy
)

var allOfS3 = minioapi.Document(policy.MinIOVersion, statement{Effect: "Allow", Action: list{"s3:*"}, Resource: list{"*"}})

// The types of reports. They are those of package importer.
const (
	Failed  = "failed"
	Changed = "changed"
	Extra   = "extra"
	Restore = "restore"
	Note    = "note"
)

// identitiesItem names what concerns all identities: guards, and the document for an undo.
const identitiesItem = "identities"

// Options say how to import an export.
type Options struct {
	// Rename and Prefix give the source's buckets their names here, as in package importer.
	Rename map[string]string
	Prefix string
	// MovedFrom is the URL under which earlier runs may have read the source.
	MovedFrom string
	// Keep is how long a final run can be undone. It is negative for no undo.
	Keep time.Duration
	// Providers asks the source for its identity providers. Nil means that it has none.
	Providers func(context.Context) (*Providers, error)
}

// Totals count what is imported.
type Totals struct {
	Policies int `json:"policies"`
	Groups   int `json:"groups"`
	Users    int `json:"users"`
	Keys     int `json:"keys"`
}

// Part is the identities' part of one run. It implements importplan.Part.
type Part struct {
	// Totals are known after Apply, and SignOn after Plan. It has tables for gateway.toml, or is empty.
	Totals Totals
	SignOn string

	*Export
	opt     Options
	client  *identity.Client
	run     *importplan.Plan
	account *iamsync.Account
	now     time.Time

	own     marks
	names   bucketNames
	wants   map[iamsync.Kind]map[string]*planned // by name at MinIO
	holders map[string]*iamsync.Entity           // of access keys
	// owned are the entities that this run may change.
	owned map[iamsync.Ref]bool
	// providers is nil if the source could not be asked.
	providers *Providers
	// signOnGroups has the policies of the people who get access through SignOn, by item.
	signOnGroups map[string][]string
	state        iamsync.State
	steps        *iamsync.Plan
}

// New returns the part that imports an export. Without one it can undo a run, or report whom a
// run's buckets are open to.
func New(export *Export, c *identity.Client, opt Options) *Part {
	return &Part{Export: export, opt: opt, client: c, now: time.Now(), holders: map[string]*iamsync.Entity{}, owned: map[iamsync.Ref]bool{}}
}

func (r *Part) report(kind, item, reason string) { r.run.Report(kind, "", item, reason) }

// keepUntil is when a final run can no longer be undone.
func (r *Part) keepUntil() time.Time { return r.now.Add(r.opt.Keep) }

// Plan decides every change, and prints every difference that does not depend on a write.
func (r *Part) Plan(ctx context.Context, p *importplan.Plan) (err error) {
	r.run = p
	if r.Export == nil {
		err = r.planWithoutExport(ctx)
	} else {
		err = r.plan(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot import users: %w", err)
	}
	return nil
}

// plan takes the steps that the package comment lists. A guard ends it early, and r.steps then stays nil.
func (r *Part) plan(ctx context.Context) error {
	if err := r.readDestination(ctx); err != nil {
		return err
	}
	if identified, err := r.identifySource(ctx); !identified || err != nil {
		return err
	}
	if plausible, err := r.checkExport(ctx); !plausible || err != nil {
		return err
	}
	r.askProviders(ctx)
	r.names = newBucketNames(r.opt, r.run.Buckets)
	r.translate()
	if decided, err := r.adoptOlder(ctx); !decided || err != nil {
		return err
	}
	for _, kind := range iamsync.Kinds {
		r.name(kind)
	}
	r.planSignOn()
	r.planWanted()
	if err := r.planLeftovers(ctx); err != nil {
		return err
	}
	if err := r.planSteps(ctx); err != nil {
		return err
	}
	return r.reportReach(ctx)
}

// readDestination reads all that any import has brought, and who has which access key.
func (r *Part) readDestination(ctx context.Context) (err error) {
	if r.account, err = iamsync.Read(ctx, r.client); err != nil {
		return err
	}
	if !r.account.Marks {
		return signed.TooOld(r.client.URL)
	}
	for _, kind := range iamsync.Kinds {
		for _, e := range r.account.All(kind) {
			if isImported(e) {
				if err := r.account.Load(ctx, e); err != nil {
					return err
				}
			}
			if err := r.account.LoadKeys(ctx, e); err != nil {
				return err
			}
			for _, k := range e.Keys {
				r.holders[k.ID] = e
			}
		}
	}
	if holder := r.holders[r.client.AccessKey]; holder != nil && isImported(holder) {
		return errors.New("the destination's key belongs to an imported user, which the import may have to suspend: use the root key")
	}
	return nil
}

func (r *Part) planSteps(ctx context.Context) (err error) {
	if r.steps, err = r.account.Plan(ctx, r.state); err != nil {
		return err
	}
	if r.run.DryRun { // a real run learns the same from its writes
		if err := r.steps.Check(ctx); err != nil {
			return err
		}
	}
	for _, problem := range r.steps.Problems {
		r.reportProblem(problem)
	}
	for _, problem := range r.steps.Revoked {
		r.Totals.Keys--
		r.report(Changed, keyItem(problem.KeyID), "it was revoked at the destination, and stays so")
	}
	for _, s := range r.steps.Steps {
		if s.ReplacesKey && r.Export != nil {
			r.report(Note, keyItem(s.KeyID), "it is replaced, because the export has another secret, policy, expiration or user for it")
		}
	}
	return nil
}

func keyItem(id string) string { return "access key " + id }

// reportProblem prints a failure, and takes it out of the totals.
func (r *Part) reportProblem(problem iamsync.Problem) {
	if problem.KeyID != "" {
		r.Totals.Keys--
		r.report(Failed, keyItem(problem.KeyID), problem.Err.Error())
		return
	}
	name, reason := problem.Name, problem.Err.Error()
	for source, p := range r.wants[problem.Kind] {
		if p.name != problem.Name {
			continue
		}
		name = source
		p.fail(problem.Err)
		if problem.Kind == kindUser && p.has != nil {
			reason += staysSuspended
		}
	}
	r.report(Failed, problem.Kind.Item(name), reason)
}

const staysSuspended = "; the user is suspended until an import succeeds"

// Apply makes the planned changes. A final run first saves what it needs for an undo.
func (r *Part) Apply(ctx context.Context, p *importplan.Plan) error {
	if r.steps == nil {
		return nil
	}
	if !p.DryRun {
		if err := r.keep(ctx); err != nil {
			return fmt.Errorf("cannot save the users for an undo: %w", err)
		}
		if err := r.steps.Run(ctx, r.reportProblem); err != nil {
			return fmt.Errorf("cannot import users: %w", err)
		}
	}
	r.Totals.Policies, r.Totals.Groups, r.Totals.Users = r.count(kindPolicy), r.count(kindGroup), r.count(kindUser)
	r.report(Note, "signatures", "MinIO accepts Signature Version 2, which git-annex and older clients use: "+
		"if you have such clients, set signature-v2 = true in gateway.toml")
	return nil
}

func (r *Part) count(kind iamsync.Kind) (n int) {
	for _, p := range r.wants[kind] {
		if p.err == nil {
			n++
		}
	}
	return n
}
