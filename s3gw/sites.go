package s3gw

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/reports/gatewaymetrics"
	"ashlar/s3gw/internal/standby/sitesync"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// The routes of a pair of sites, and what the role of a site rules out. Package sitesync does the work.

const (
	opSitePeer        = "CallSite"
	manageSitesAction = "ashlar:ManageSites"
)

// admitAtSite rejects users at a standby whose identities are outdated, and keys that the other site has revoked.
func (c *call) admitAtSite() error {
	if c.s.sites == nil {
		return nil
	}
	return c.s.sites.Admit(c.ctx, siteAccess(c.who, c.auth.AccessKey, c.s.operator))
}

func siteAccess(who *iam.Identity, accessKey, operator string) sitesync.Access {
	if who.Origin != nil && who.Origin.Key != nil {
		accessKey = who.Origin.Key.ID
	}
	return sitesync.Access{User: !isRootKey(who, operator), Key: accessKey}
}

// admittedUsers does the same for the console, whose pages read the directory without a request to the gateway.
type admittedUsers struct {
	*directory.Directory
	sites *sitesync.Service // nil if the gateway cannot be part of a pair
}

func (u admittedUsers) Lookup(ctx context.Context, accessKey, token string) (sigv4.Credential, error) {
	cred, err := u.Directory.Lookup(ctx, accessKey, token)
	if who, known := cred.Holder.(*iam.Identity); err == nil && known && u.sites != nil {
		if err := u.sites.Admit(ctx, siteAccess(who, accessKey, u.Operator().Canonical)); err != nil {
			return sigv4.Credential{}, err
		}
	}
	return cred, err
}

// admitWrite rejects a write to a standby's bucket before its body is read. All other changes, those
// of identities for example, are rejected when they commit.
func (c *call) admitWrite() error {
	r := c.route
	if c.s.sites == nil || !c.s.sites.Paired() || r.on == onService || r.method == http.MethodGet || r.method == http.MethodHead {
		return nil
	}
	local := false // the bucket belongs to this site
	switch b, err := c.access(c.bucket); {
	case err != nil:
	case b.Setting(store.SettingAuditLog) != nil:
		local = true
	case b.Setting(store.SettingKept) == nil:
	case r.op == "DeleteObject" || r.op == "DeleteObjects" || r.op == "DeleteBucket" || r.op == "AbortMultipartUpload":
		local = true
	default:
		return s3.E(s3.InvalidBucketState, "This bucket is the copy of one that was deleted at the other site. It can only be read and deleted.")
	}
	if local && c.hasRootKey() { // a standby gets its other identities from the primary
		return nil
	}
	return c.s.sites.Admit(c.ctx, sitesync.Access{Write: true})
}

// hasRootKey reports whether the request was signed with a configured key of the operator's account.
func (c *call) hasRootKey() bool { return isRootKey(c.who, c.s.operator) }

func isRootKey(who *iam.Identity, operator string) bool {
	return who != nil && who.Kind == iam.Root && who.Issued.IsZero() && operator != "" && who.Account.Canonical == operator
}

// onSites checks what all routes of sites need. All but the status can read or change the data and
// the secrets of every account, so no policy grants them.
func onSites(serve func(*call, *sitesync.Service) error) func(*call) error {
	return func(c *call) error {
		if c.s.sites == nil {
			if err := c.finishSiteBody(); err != nil {
				return err
			}
			return s3.E(s3.NotImplemented, "The backend of this gateway cannot be one of two sites.")
		}
		if c.route.need == manageSitesAction && !c.hasRootKey() {
			return s3.E(s3.AccessDenied, "Only the cluster's root key can do this.")
		}
		return serve(c, c.s.sites.ForRequest(c.change, c.origin))
	}
}

func getSiteStatus(c *call, sites *sitesync.Service) error {
	status, err := sites.Status(c.ctx)
	if err != nil {
		return err
	}
	return c.sendSiteStatus(status)
}

func (c *call) sendSiteStatus(status *replication.SiteStatus) error {
	doc, err := json.Marshal(status)
	if err == nil {
		c.sendDocument(http.StatusOK, "application/json", doc)
	}
	return err
}

// siteDuration returns the value of a parameter, or absent if the request has none.
func (c *call) siteDuration(name string, absent time.Duration) (time.Duration, error) {
	text := c.query.Value(name)
	if text == "" {
		return absent, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, invalidArgument(name, text, "Want a duration such as 1h.")
	}
	return d, nil
}

func (c *call) deletionFilter() (filter replication.DeletionFilter, err error) {
	for _, p := range c.query {
		if filter.Set(p.Name, p.Value) != nil {
			return filter, invalidArgument(p.Name, p.Value, "Want a time such as 2026-03-02T09:14:05Z.")
		}
	}
	return filter, nil
}

func manageSites(c *call, sites *sitesync.Service) error {
	filter, err := c.deletionFilter()
	if err != nil {
		return err
	}
	var affected int64
	force := c.query.Value("force") == "true"
	switch action := c.query.Value(replication.SiteSubresource); action {
	case replication.SiteAdd:
		keep, bad := c.siteDuration("keep-deleted", sitesync.KeepDeletedAsIs)
		if bad != nil {
			return bad
		}
		if c.query.Value("overwrite-standby") == "true" {
			if err := sites.Overwrite(c.ctx, c.query.Value("target")); err != nil {
				return err
			}
		}
		err = sites.Add(c.ctx, c.query.Value("target"), keep)
	case replication.SitePromote:
		wait, err := c.siteDuration("wait", 0)
		if err != nil {
			return err
		}
		status, err := sites.RunPromotion(c.ctx, sitesync.Promotion{Force: force, Deletions: c.query.Value("deletions"), Only: filter, Wait: wait})
		if err != nil {
			return err
		}
		return c.sendSiteStatus(status)
	case replication.SiteSetDelay:
		keep, bad := c.siteDuration("keep-deleted", sitesync.KeepDeletedAsIs)
		if bad != nil {
			return bad
		}
		err = sites.SetDelay(c.ctx, keep)
	case replication.SiteApplyDeletions:
		affected, err = sites.ApplyDeletions(c.ctx, filter, c.query.Value("unreadable") == "true")
	case replication.SiteDismissDeletions:
		affected, err = sites.DismissDeletions(c.ctx, filter.Buckets)
	case replication.SiteRemove:
		err = sites.Remove(c.ctx, force)
	case replication.SiteChoose, replication.SiteDismiss:
		err = sites.Resolve(c.ctx, c.query.Value("id"), action == replication.SiteChoose)
	default:
		return invalidArgument(replication.SiteSubresource, action, "Want add, promote, remove, choose, dismiss, set-delay, apply-deletions or dismiss-deletions.")
	}
	if err != nil {
		return err
	}
	status, err := sites.Status(c.ctx)
	if err != nil {
		return err
	}
	status.Affected = affected
	return c.sendSiteStatus(status)
}

func reportSites(c *call, sites *sitesync.Service) error {
	action := c.query.Value(replication.SiteReportSubresource)
	if action != replication.SiteVerify && action != replication.SiteConflicts && action != replication.SiteDeletions {
		return invalidArgument(replication.SiteReportSubresource, action, "Want verify, conflicts or deletions.")
	}
	filter, err := c.deletionFilter()
	if err != nil {
		return err
	}
	return c.respondWithLines(func(l *lines) (err error) {
		emit := func(line replication.SiteLine) error {
			if err := l.Line(line); err != nil || line.Compared == 0 {
				return err
			}
			return l.Flush()
		}
		switch {
		case action == replication.SiteConflicts:
			err = sites.Conflicts(c.ctx, emit)
		case action == replication.SiteDeletions:
			err = sites.Deletions(c.ctx, filter, emit)
		case c.query.Value("repair") == "true":
			err = sites.Repair(c.ctx, emit)
		default:
			err = sites.Verify(c.ctx, c.query.Value("deep") == "true", emit)
		}
		if err == nil || errors.Is(err, errStreamOver) || errors.As(err, new(*s3.Error)) {
			return err
		}
		return l.Line(replication.SiteLine{Error: err.Error()})
	})
}

func callSite(c *call, sites *sitesync.Service) (err error) {
	var doc []byte
	operation := c.query.Value(replication.SitePeerSubresource)
	if operation == sitesync.OpAssemble {
		request, bad := io.ReadAll(io.LimitReader(c.body, s3.CompleteBytesMax)) // before any of the response
		if bad = cmp.Or(bad, c.finishSiteBody()); bad != nil {
			return bad
		}
		c.keepOpen("application/json", func() { doc, err = sites.Handle(c.ctx, operation, bytes.NewReader(request)) })
	} else {
		doc, err = sites.Handle(c.ctx, operation, c.body)
	}
	if err == nil {
		err = c.finishSiteBody()
	}
	if err == nil {
		c.endDocument("application/json", doc)
	}
	return err
}

// finishSiteBody reads the rest of the other site's request, and returns what is wrong with its body.
func (c *call) finishSiteBody() (err error) {
	if c.route.body == siteBody {
		_, err = io.Copy(io.Discard, c.body)
	}
	return err
}

// openSites returns the gateway's part in a pair of sites, or nil if it cannot have one.
func (o *Options) openSites(backend *store.Store, recordFormats func(context.Context, topology.StoredFormats) error) *sitesync.Service {
	users, ok := o.Credentials.(*directory.Directory)
	if !ok || recordFormats == nil {
		return nil
	}
	config := sitesync.Config{Store: backend, Directory: users, Peers: sitesync.PeersOf(o.Replication), RecordFormats: recordFormats, Health: o.status(), Gateway: o.HostID}
	if o.Keyring != nil {
		config.WithKeys = o.Keyring.WhileMatching
	}
	config.Offers = o.siteOffers
	if vault, ok := o.Keys.(vaultKeys); ok {
		config.CheckKeys = vault.Check
	}
	sites := sitesync.New(config)
	if o.ReportSite != nil {
		o.ReportSite(sites.Report)
	}
	if o.Metrics != nil {
		o.Metrics.MustRegister(gatewaymetrics.Site(sites.CompleteUpTo))
	}
	return sites
}

// whileNotStandby runs a job that must not act at both sites, until ctx ends.
func (s *Server) whileNotStandby(ctx context.Context, run func(context.Context)) {
	if s.sites == nil {
		run(ctx)
	} else {
		s.sites.WhileNotStandby(ctx, run)
	}
}

// unlessStandby keeps a reader of change feeds from acting at both sites.
func (s *Server) unlessStandby(work store.Worker) store.Worker {
	if s.sites == nil {
		return work
	}
	return func(ctx context.Context, sub *store.Subscription) (err error) {
		s.sites.UnlessStandby(ctx, func(ctx context.Context) {
			err = work(ctx, sub)
			if ctx.Err() != nil {
				err = nil
			}
		})
		return err
	}
}
