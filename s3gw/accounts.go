package s3gw

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/limits/usage"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/s3"
)

// The requests of package account.

var limitParameters = []string{account.ParameterBytes, account.ParameterRate, account.ParameterTargets}

// accountActions has the parameters of each action.
var accountActions = map[string][]string{
	account.Create: limitParameters, account.Set: limitParameters, account.RotateKey: {account.ParameterOverlap},
	account.Suspend: nil, account.Resume: nil, account.Delete: nil,
}

// checkAccountRequest rejects parameters that would be ignored.
func (c *call) checkAccountRequest(parameters ...string) error {
	if c.s.tenants == nil {
		return s3.E(s3.NotImplemented, "The backend of this gateway has no accounts.")
	}
	for _, p := range c.query {
		if p.Name != c.route.sub && !slices.Contains(parameters, p.Name) && !strings.HasPrefix(p.Name, "X-Amz-") {
			return invalidArgument(p.Name, p.Value, "This request does not have that parameter.")
		}
	}
	return nil
}

func tenantInfo(t *directory.Tenant) *account.Info {
	info := &account.Info{ID: t.Id, Canonical: account.CanonicalOf(t.Id), Name: t.Name, State: strings.ToLower(t.State.String()),
		Created: time.Unix(0, t.CreatedNs).UTC(), MaxBytes: t.MaxBytes, RequestsPerSecond: t.RequestsPerSecond, NotifyTargets: t.NotifyTargets}
	if n := len(t.RootKeys); n > 0 {
		info.AccessKey = t.RootKeys[n-1]
	}
	return info
}

func configuredInfo(a *iam.Account) *account.Info {
	return &account.Info{ID: a.ID, Canonical: a.Canonical, Name: a.Name, State: account.Configured}
}

// accountPageMax bounds a page of the list, in which each account costs two reads.
const accountPageMax = 1000

// listedTenants returns all tenants, or the page that the request names.
func (c *call) listedTenants() (_ iter.Seq2[*directory.Tenant, error], paged bool, err error) {
	text, paged := c.query.Get(account.ParameterLimit)
	if !paged {
		if err := c.checkAccountRequest(); err != nil {
			return nil, false, err
		}
		return c.s.tenants.users.Tenants(c.ctx), false, nil
	}
	if err := c.checkAccountRequest(account.ParameterLimit, account.ParameterAfter, account.ParameterContains); err != nil {
		return nil, true, err
	}
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > accountPageMax {
		return nil, true, invalidArgument(account.ParameterLimit, text, "Want a number from 1 to "+strconv.Itoa(accountPageMax)+".")
	}
	return c.s.tenants.users.TenantsByName(c.ctx, c.query.Value(account.ParameterAfter), c.query.Value(account.ParameterContains), limit), true, nil
}

func listAccounts(c *call) error {
	tenants, paged, err := c.listedTenants()
	if err != nil {
		return err
	}
	users, meter := c.s.tenants.users, c.s.tenants.meter
	_ = meter.Flush(c.ctx) // a full cluster still shows what is stored
	return c.respondWithLines(func(l *lines) error {
		total := meter.Totals().Of
		if paged { // its ids are not in order
			total = meter.Total
		}
		line := func(info *account.Info) (err error) {
			if info.Bytes, err = total(c.ctx, info.Canonical); err != nil {
				return err
			}
			return l.Line(account.Line[account.Info]{Item: info})
		}
		for _, a := range users.Static.Accounts() {
			if err := line(configuredInfo(a)); err != nil {
				return err
			}
		}
		for t, err := range tenants {
			if err == nil {
				err = line(tenantInfo(t))
			}
			if err != nil {
				return err
			}
		}
		return l.Line(account.Line[account.Info]{End: true})
	})
}

func manageAccount(c *call) error {
	action := c.query.Value(account.Subresource)
	parameters, known := accountActions[action]
	if !known {
		return invalidArgument(account.Subresource, action, "Want create, set, suspend, resume, rotate-key or delete.")
	}
	if err := c.checkAccountRequest(append([]string{account.ParameterAccount}, parameters...)...); err != nil {
		return err
	}
	t, secret, err := c.changeAccount(action, c.query.Value(account.ParameterAccount))
	if err != nil {
		return err
	}
	info := tenantInfo(t)
	info.SecretKey = secret
	info.Bytes, _ = c.s.tenants.meter.Total(c.ctx, info.Canonical) // must not withhold the secret
	return c.sendUncached(info)
}

func (c *call) sendUncached(v any) error {
	doc, err := json.Marshal(v)
	if err == nil {
		c.set("Cache-Control", "no-store")
		c.sendDocument(http.StatusOK, "application/json", doc)
	}
	return err
}

func (c *call) changeAccount(action, name string) (t *directory.Tenant, secret string, err error) {
	switch users := c.s.tenants.users.Audited(c.change); action {
	case account.Create:
		t = &directory.Tenant{Name: name}
		if err = c.setLimits(t); err == nil {
			secret, err = users.CreateTenant(c.ctx, t)
		}
	case account.Set:
		t, err = users.LimitTenant(c.ctx, name, c.setLimits)
	case account.Suspend, account.Resume:
		t, err = users.SuspendTenant(c.ctx, name, action == account.Suspend)
	case account.Delete:
		t, err = users.DeleteTenant(c.ctx, name, c.s.checkNoBuckets)
	case account.RotateKey:
		text := cmp.Or(c.query.Value(account.ParameterOverlap), "0")
		overlap, err := time.ParseDuration(text)
		if err != nil {
			return nil, "", invalidArgument(account.ParameterOverlap, text, "Want a duration such as 1h.")
		}
		return users.RotateRootKey(c.ctx, name, overlap)
	}
	return t, secret, err
}

func (s *Server) checkNoBuckets(ctx context.Context, owner string) error {
	list, _, err := s.backend.ListBuckets(ctx, owner, "", "", 1)
	if len(list) > 0 {
		return s3.E(s3.DeleteConflict, "The account still owns buckets, such as "+list[0].Name+". Delete them with its own key first, or suspend the account instead.")
	}
	return err
}

// setLimits changes those that the request names.
func (c *call) setLimits(t *directory.Tenant) (err error) {
	if text, given := c.query.Get(account.ParameterBytes); given {
		if t.MaxBytes, err = strconv.ParseInt(text, 10, 64); err != nil || t.MaxBytes < 0 {
			return invalidArgument(account.ParameterBytes, text, "A quota is a number of bytes below 8 EiB, or 0 for none.")
		}
	}
	rate, err := c.requestRate()
	if err != nil {
		return err
	}
	t.RequestsPerSecond = *cmp.Or(rate, &t.RequestsPerSecond)
	if text, given := c.query.Get(account.ParameterTargets); given {
		t.NotifyTargets = slices.Compact(slices.Sorted(strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' })))
		for _, name := range t.NotifyTargets {
			if !slices.ContainsFunc(c.s.targets, func(target courier.Config) bool { return target.Name == name }) {
				return invalidArgument(account.ParameterTargets, name, fmt.Sprintf("There is no target %.70q under [[notify]] in gateway.toml.", name))
			}
		}
	}
	return nil
}

// findAccount returns the account with a name or id, without its size.
func (c *call) findAccount(name string) (*account.Info, error) {
	if a := c.s.tenants.users.Configured(name); a != nil {
		return configuredInfo(a), nil
	}
	t, err := c.s.tenants.users.FindTenant(c.ctx, name)
	if err != nil {
		return nil, err
	}
	return tenantInfo(t), nil
}

// reportedAccount returns the account whose usage is asked for, or nil for all. An account other
// than the operator's does not learn which names exist.
func (c *call) reportedAccount() (*account.Info, error) {
	name, named := c.query.Get(account.ParameterAccount)
	switch own := c.who.Account; {
	case own.Canonical == c.s.operator && named:
		return c.findAccount(name)
	case own.Canonical == c.s.operator && c.query.Value(account.SubresourceUsage) != account.Quota:
		return nil, nil
	case own.ID == "" || named && name != own.ID && name != own.Name:
		return nil, s3.E(s3.AccessDenied, "Only the operator's account can read the usage of other accounts.")
	default:
		if a := c.s.tenants.users.Static.Account(own.Canonical); a != nil {
			return configuredInfo(a), nil
		}
		return c.findAccount(own.ID)
	}
}

func getUsage(c *call) error {
	if err := c.checkAccountRequest(account.ParameterAccount, account.ParameterMonth); err != nil {
		return err
	}
	of, err := c.reportedAccount()
	if err != nil {
		return err
	}
	if c.query.Value(account.SubresourceUsage) == account.Quota {
		return c.sendQuota(of)
	}
	meter, now := c.s.tenants.meter, c.s.now().UTC()
	text := cmp.Or(c.query.Value(account.ParameterMonth), now.Format(account.MonthLayout))
	month, err := time.Parse(account.MonthLayout, text)
	if oldest := usage.Oldest(now); err != nil || month.After(now) || month.Before(oldest) {
		return invalidArgument(account.ParameterMonth, text, "Want a month from "+oldest.Format(account.MonthLayout)+" to "+now.Format(account.MonthLayout)+".")
	}
	owner := ""
	if of != nil {
		owner = of.Canonical
	}
	// A full cluster still shows what is stored.
	if c.who.Account.Canonical == c.s.operator {
		_ = meter.Flush(c.ctx)
	} else {
		_ = meter.Measure(c.ctx, owner)
	}
	return c.respondWithLines(func(l *lines) error {
		err := meter.Report(c.ctx, month, owner, func(u *account.Usage) error { return l.Line(account.Line[account.Usage]{Item: u}) })
		if err != nil {
			return err
		}
		return l.Line(account.Line[account.Usage]{End: true})
	})
}

func (c *call) sendQuota(info *account.Info) (err error) {
	_ = c.s.tenants.meter.Measure(c.ctx, info.Canonical) // a full cluster still shows what is stored
	if info.Bytes, err = c.s.tenants.meter.Total(c.ctx, info.Canonical); err != nil {
		return err
	}
	info.AccessKey = ""
	return c.sendUncached(info)
}
