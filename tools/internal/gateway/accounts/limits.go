package accounts

import (
	"cmp"
	"context"
	"io"
	"net/url"
	"slices"
	"strconv"

	"ashlar"
	"ashlar/s3gw/account"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

// Limits are rate limits, by kind, account and name.
type Limits struct {
	Limits []account.Limit `json:"limits"`
}

// AllLimits reads the Limits of the cluster.
func AllLimits(ctx context.Context, c *signed.Client) (*Limits, error) {
	all := &Limits{Limits: []account.Limit{}}
	err := each(ctx, c, url.Values{account.SubresourceLimits: {""}}, func(l *account.Limit) error {
		all.Limits = append(all.Limits, *l)
		return nil
	})
	kinds := account.Kinds()
	slices.SortFunc(all.Limits, func(a, b account.Limit) int {
		return cmp.Or(slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind), cmp.Compare(a.Account, b.Account), cmp.Compare(a.Name, b.Name))
	})
	return all, err
}

// SetLimit changes the rates that query names, and returns the resulting limit.
func SetLimit(ctx context.Context, c *signed.Client, kind, name string, query url.Values) (*Limits, error) {
	query.Set(account.SubresourceLimits, kind)
	query.Set(account.ParameterName, name)
	var changed account.Limit
	err := post(ctx, c, query, changeTimeout, &changed)
	return &Limits{[]account.Limit{changed}}, err
}

// Render prints a table.
func (all *Limits) Render(w io.Writer) error {
	t := ui.NewTable(w)
	if len(all.Limits) == 0 {
		t.Line("No limits are set, apart from any under [rates] in gateway.toml.")
		return t.Flush()
	}
	t.Line("KIND\tNAME\tACCOUNT\tREQUESTS/S\tBYTES/S")
	for _, l := range all.Limits {
		bytes := "-"
		if l.BytesPerSecond > 0 {
			bytes = ashlar.FormatSize(l.BytesPerSecond)
		}
		t.Line("%s\t%s\t%s\t%s\t%s", l.Kind, l.Name, l.Account, formatRate(l.RequestsPerSecond), bytes)
	}
	return t.Flush()
}

func formatRate(requests float64) string {
	if requests == 0 {
		return "-"
	}
	return strconv.FormatFloat(requests, 'f', -1, 64)
}
