package accounts

import (
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strings"

	"ashlar/s3gw/account"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

// Report selects the usage to print.
type Report struct {
	// Month is the current one if empty. Account has one name or id, or none for all.
	Month   string
	Account []string
	// Totals prints a line for each account instead of each bucket, JSON prints JSON lines.
	Totals, JSON bool
}

const columns = "month,account_id,account,bucket,bytes,objects,gb_hours,requests,received_bytes,sent_bytes"

// Write prints the report as it arrives.
func (r Report) Write(ctx context.Context, c *signed.Client, w io.Writer) error {
	if r.JSON {
		return r.lines(ctx, c, func(u *account.Usage) error { return ui.JSON(w, u) })
	}
	out := csv.NewWriter(w)
	_ = out.Write(strings.Split(columns, ",")) // buffered, so a rejected request prints nothing
	err := r.lines(ctx, c, func(u *account.Usage) error {
		return out.Write([]string{cell(u.Month), cell(u.AccountID), cell(u.Account), cell(u.Bucket), fmt.Sprint(u.Bytes), fmt.Sprint(u.Objects),
			fmt.Sprintf("%.3f", u.GBHours), fmt.Sprint(u.Requests), fmt.Sprint(u.ReceivedBytes), fmt.Sprint(u.SentBytes)})
	})
	if err != nil {
		return err
	}
	out.Flush()
	return out.Error()
}

func (r Report) lines(ctx context.Context, c *signed.Client, fn func(*account.Usage) error) error {
	query := url.Values{account.SubresourceUsage: {""}, account.ParameterMonth: {r.Month}}
	if len(r.Account) > 0 {
		query[account.ParameterAccount] = r.Account
	}
	if !r.Totals {
		return each(ctx, c, query, fn)
	}
	var sum *account.Usage
	err := each(ctx, c, query, func(u *account.Usage) (err error) {
		if sum != nil && sum.AccountID == u.AccountID {
			u.Add(sum)
		} else if sum != nil {
			err = fn(sum)
		}
		sum, u.Bucket = u, ""
		return err
	})
	if err != nil || sum == nil {
		return err
	}
	return fn(sum)
}

// formula also matches after a semicolon, which separates the cells in many locales.
var formula = regexp.MustCompile(`(^|;)([\s\pZ"]*[-=+@－＝＋＠])`)

// cell keeps a spreadsheet from evaluating a string.
func cell(text string) string { return formula.ReplaceAllString(ui.Escape(text), "$1'$2") }
