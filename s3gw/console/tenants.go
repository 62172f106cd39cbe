package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ashlar"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/limits/usage"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// The pages that send the requests of package account.

const listAccounts, manageAccounts, getUsage = "ashlar:ListAccounts", "ashlar:ManageAccounts", "ashlar:GetUsage"

// tenant is an account with its limits. Here that includes those of gateway.toml.
type tenant struct{ account.Info }

// URL is that of the account's page.
func (t tenant) URL() string { return link(accountPath, "account", t.ID) }

// QuotaPercent is how much of its quota the account has used.
func (t tenant) QuotaPercent() uint64 { return share(uint64(max(t.Bytes, 0)), uint64(t.MaxBytes)) }

// QuotaForm returns the quota in the largest unit that keeps it exact.
func (t tenant) QuotaForm() quotaForm {
	return bucket{Bucket: store.Bucket{Quota: store.Quota{Bytes: uint64(t.MaxBytes)}}}.QuotaForm()
}

// Rate is the limit on requests per second, or "" for none.
func (t tenant) Rate() string {
	if t.RequestsPerSecond == 0 {
		return ""
	}
	return strconv.FormatFloat(t.RequestsPerSecond, 'f', -1, 64)
}

// Targets are the notification targets that the account may use.
func (t tenant) Targets() string { return strings.Join(t.NotifyTargets, ", ") }

// quotaOf returns the size and the quota of an account, or nil if the visitor cannot have them.
func (v *visit) quotaOf(id string) *tenant {
	if !v.may(getUsage) {
		return nil
	}
	t, err := v.readQuota(id)
	if err != nil {
		return nil // the account's page says why
	}
	return &t
}

func (v *visit) readQuota(id string) (t tenant, err error) {
	err = v.callJSON(request{method: http.MethodGet, query: params(account.SubresourceUsage, account.Quota, account.ParameterAccount, id)}, &t)
	return t, err
}

type tenantsPage struct {
	Rows         []tenant
	Filter, Next string
}

func (v *visit) tenants() error {
	p := tenantsPage{Filter: strings.TrimSpace(v.query.Get("name"))}
	err := readList(v, accountsAfter(v.query.Get("after"), p.Filter), func(t tenant) {
		if t.Name > v.query.Get("after") && (nameContains(t.Name, p.Filter) || t.ID == p.Filter) {
			p.Rows = insertByName(p.Rows, t, rowsMax+1)
		}
	})
	if err != nil {
		return err
	}
	if len(p.Rows) > rowsMax {
		p.Rows, p.Next = p.Rows[:rowsMax], link(accountsPath, "name", p.Filter, "after", p.Rows[rowsMax-1].Name)
	}
	return v.page("tenants", "Accounts", p)
}

// accountsAfter asks for one more tenant than a page shows. The response also has all configured accounts.
func accountsAfter(name, filter string) s3.Query {
	return subresource(account.Subresource, account.ParameterLimit, strconv.Itoa(rowsMax+1), account.ParameterAfter, name, account.ParameterContains, filter)
}

// insertByName adds to a sorted list, of which it keeps the first limit.
func insertByName(list []tenant, t tenant, limit int) []tenant {
	at, _ := slices.BinarySearchFunc(list, t, func(a, b tenant) int { return cmp.Compare(a.Name, b.Name) })
	list = slices.Insert(list, at, t)
	return list[:min(len(list), limit)]
}

type tenantPage struct {
	tenant
	Month, Oldest, Newest string
	Usage                 section[monthUsage]
	MayManage, MayOversee bool
}

// monthUsage has the sum of a month, and a page of its buckets.
type monthUsage struct {
	Total account.Usage
	Rows  []account.Usage
	// Next is the last bucket of Rows, if there are more.
	Next string
}

// tenant shows the account that the query names, or the visitor's.
func (v *visit) tenant() (err error) {
	id, now := cmp.Or(v.query.Get("account"), v.id.Account.ID), v.Clock().UTC()
	p := tenantPage{Oldest: usage.Oldest(now).Format(account.MonthLayout), Newest: now.Format(account.MonthLayout)}
	p.Month = cmp.Or(v.query.Get("month"), p.Newest)
	if v.may(listAccounts) {
		v.section = accountsPath
	}
	if p.tenant, err = v.findTenant(id); err != nil {
		return err
	}
	p.Usage = sectionIf(v.may(getUsage), func() (monthUsage, error) { return v.monthUsage(p.ID, p.Month) })
	p.MayManage, p.MayOversee = v.Gateway.Writable && p.State != account.Configured && p.State != "deleted" && v.may(manageAccounts), v.operator
	return v.page("tenant", "Account "+p.Name, p)
}

// findTenant needs one of the two permissions that show an account.
func (v *visit) findTenant(id string) (found tenant, err error) {
	if v.may(getUsage) {
		return v.readQuota(id)
	}
	err = readList(v, accountsAfter("", id), func(t tenant) {
		if t.ID == id {
			found = t
		}
	})
	if err == nil && found.ID == "" {
		err = errNoAccount
	}
	return found, err
}

func (v *visit) monthUsage(id, month string) (m monthUsage, err error) {
	after := v.query.Get("after")
	err = readList(v, subresource(account.SubresourceUsage, account.ParameterAccount, id, account.ParameterMonth, month), func(u account.Usage) {
		m.Total.Add(&u)
		switch {
		case after != "" && u.Bucket <= after:
		case len(m.Rows) < rowsMax:
			m.Rows = append(m.Rows, u)
		default:
			m.Next = m.Rows[rowsMax-1].Bucket
		}
	})
	return m, err
}

func (v *visit) manage(action, name string, more ...s3.Param) (t tenant, err error) {
	q := append(params(account.Subresource, action, account.ParameterAccount, name), more...)
	err = v.callJSON(request{method: http.MethodPost, query: q}, &t)
	return t, err
}

func (v *visit) createTenant() error {
	t, err := v.manage(account.Create, v.field("name"))
	if err != nil {
		return v.created("account", "", err)
	}
	return v.page("root-key", "New account", t)
}

// accountQuestions confirm the actions that end access.
var accountQuestions = map[string]confirmation{
	account.Suspend: {Title: "Suspend this account?", Button: "Suspend account",
		Text: "Its keys, sessions and presigned URLs stop working, and nobody can use its buckets. Its data stays."},
	account.RotateKey: {Title: "Replace the root key?", Button: "Replace root key",
		Text: "The earlier root keys and their sessions stop working after the time that you chose. The keys of users stay."},
	account.Delete: {Title: "Delete this account?", Button: "Delete account",
		Text: "Its users, keys, roles and policies are deleted too. This cannot be undone."},
}

// changeTenant serves the forms of an account's page.
func (v *visit) changeTenant() error {
	id, action := v.query.Get("account"), v.field("action")
	v.back = link(accountPath, "account", id)
	question, known := accountQuestions[action]
	var more s3.Query
	var err error
	switch {
	case known && v.asks():
		question.Names = []string{v.nameOfAccount(id)}
		return v.confirm(question)
	case action == account.Set:
		more, err = v.postedLimits()
	case action == account.RotateKey:
		more = params(account.ParameterOverlap, v.field("overlap"))
	case !known && action != account.Resume:
		err = badRequest("The form has no such action.")
	}
	if err != nil {
		return err
	}
	switch t, err := v.manage(action, id, more...); {
	case err != nil:
		return err
	case action == account.RotateKey:
		return v.page("root-key", "New root key", t)
	case action == account.Delete:
		return v.finish(accountsPath, "deleted")
	}
	return v.finish(v.back, "saved")
}

// nameOfAccount adds the name to an id, if the visitor may know it.
func (v *visit) nameOfAccount(id string) string {
	t, err := v.findTenant(id)
	if err != nil {
		return id
	}
	return t.Name + " (" + t.ID + ")"
}

// postedLimits returns all three limits: an empty field removes one.
func (v *visit) postedLimits() (s3.Query, error) {
	var size int64
	if amount := v.field("amount"); amount != "" {
		var err error
		if size, err = ashlar.ParseSize(amount + v.field("unit")); err != nil {
			return nil, badRequest("A quota is a positive number with a unit from the list, up to 1 EiB. Leave the field empty for no limit.")
		}
	}
	return s3.Query{
		{Name: account.ParameterBytes, Value: strconv.FormatInt(size, 10)},
		{Name: account.ParameterRate, Value: cmp.Or(v.field("rate"), "0")},
		{Name: account.ParameterTargets, Value: strings.Join(strings.Fields(strings.ReplaceAll(v.field("targets"), ",", " ")), ",")},
	}, nil
}
