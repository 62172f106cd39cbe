// Package accounts does the work of `ashlar account` and `ashlar limit`.
//
// It sends the requests of package s3gw/account to a gateway, with an administrator's key, and
// prints the results as text or as the monthly CSV. The gateway checks all values and permissions.
// A list that ends early is an error, so that a report is never silently incomplete.
// No request is repeated here.
package accounts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/account"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

// A deletion removes all users first.
const changeTimeout, deleteTimeout = time.Minute, time.Hour

// Changed is an account after an action.
type Changed struct {
	account.Info
	action string
}

// Change sends an action with its parameters.
func Change(ctx context.Context, c *signed.Client, action, name string, query url.Values) (*Changed, error) {
	timeout := changeTimeout
	if action == account.Delete {
		timeout = deleteTimeout
	}
	query.Set(account.Subresource, action)
	query.Set(account.ParameterAccount, name)
	result := &Changed{action: action}
	if err := post(ctx, c, query, timeout, result); err != nil {
		return nil, err
	}
	return result, nil
}

func post(ctx context.Context, c *signed.Client, query url.Values, timeout time.Duration, result any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := c.Send(ctx, signed.Call{Method: http.MethodPost, Query: query})
	if rejected, ok := errors.AsType[*signed.Error](err); ok && rejected.Code == "MethodNotAllowed" {
		return signed.TooOld(c.Endpoint)
	}
	if err != nil {
		return explain(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, ashlar.MiB)).Decode(result); err != nil {
		return fmt.Errorf("the response of %s cannot be read, but the change may have been made: %w", c.Endpoint, err)
	}
	return nil
}

func explain(err error) error {
	rejected, ok := errors.AsType[*signed.Error](err)
	if !ok {
		return err
	}
	switch rejected.Code {
	case "AccessDenied":
		return errors.New("access denied: use the cluster's root key, or a user of its account with ashlar:ListAccounts, ashlar:GetUsage or, for changes, a policy that names ashlar:ManageAccounts without a wildcard. " +
			"Any other account can only report its own usage, with its root key or ashlar:GetUsage")
	case "DeleteConflict":
		return exit.With(exit.Rejected, rejected)
	case "InvalidArgument", "ValidationError":
		return exit.With(exit.Usage, rejected)
	}
	return rejected
}

// Render says what was done.
func (c *Changed) Render(w io.Writer) (err error) {
	text := map[string]string{
		account.Create:    "Created the account %s (%s).",
		account.RotateKey: "The account %s (%s) has a new root key.",
		account.Suspend:   "Suspended the account %s (%s). Its data stays.",
		account.Resume:    "Resumed the account %s (%s).",
		account.Delete:    "Deleted the account %s (%s) and its users.",
	}[c.action]
	if text == "" {
		return (&List{[]account.Info{c.Info}}).Render(w)
	}
	t := ui.NewTable(w)
	t.Line(text, c.Name, c.ID)
	if c.SecretKey != "" {
		t.Line("export AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s", c.AccessKey, c.SecretKey)
		t.Line("The secret is shown now and never again.")
	}
	return t.Flush()
}

func each[T any](ctx context.Context, c *signed.Client, query url.Values, fn func(*T) error) error {
	complete := false
	err := c.Lines(ctx, "", query, func(text []byte) error {
		var line account.Line[T]
		err := json.Unmarshal(text, &line)
		complete = line.End
		if err != nil || line.Item == nil {
			return err
		}
		return fn(line.Item)
	})
	if err == nil && !complete {
		return errors.New("the response ended early, so the output is incomplete: repeat the command")
	}
	return explain(err)
}

// List is all accounts, by name.
type List struct {
	Accounts []account.Info `json:"accounts"`
}

// All reads the List.
func All(ctx context.Context, c *signed.Client) (*List, error) {
	l := &List{}
	err := each(ctx, c, url.Values{account.Subresource: {""}}, func(a *account.Info) error {
		l.Accounts = append(l.Accounts, *a)
		return nil
	})
	slices.SortStableFunc(l.Accounts, func(a, b account.Info) int { return cmp.Compare(a.Name, b.Name) })
	return l, err
}

// Render prints a table.
func (l *List) Render(w io.Writer) error {
	t := ui.NewTable(w)
	t.Line("ACCOUNT\tID\tSTATE\tUSED\tQUOTA\tREQUESTS/S\tTARGETS")
	for _, a := range l.Accounts {
		quota, targets := "-", cmp.Or(strings.Join(a.NotifyTargets, ","), "none")
		if a.MaxBytes > 0 {
			quota = ashlar.FormatSize(a.MaxBytes)
		}
		if a.State == account.Configured {
			targets = "all"
		}
		t.Line("%s\t%s\t%s\t%s\t%s\t%s\t%s", a.Name, a.ID, a.State, ashlar.FormatSize(a.Bytes), quota, formatRate(a.RequestsPerSecond), targets)
	}
	return t.Flush()
}
