package s3gw

import (
	"encoding/json"
	"strings"
	"testing"

	"ashlar/s3gw/account"
)

func TestAPageOfAccounts(t *testing.T) {
	w, ids := tenantTown(t), map[string]string{}
	for _, name := range []string{"lab-b", "zoo", "lab-a", "gone", "art"} {
		_, ids[name] = w.tenant(t, name)
	}
	w.manage(t, account.Delete, "gone").want(t, 200, "")
	list := "/?" + account.Subresource + "&"
	for query, want := range map[string]string{
		"limit=1000":          "art lab-a lab-b zoo",
		"limit=2":             "art lab-a",
		"limit=2&after=lab-a": "lab-b zoo",
		"limit=2&after=zoo":   "",
		"limit=2&after=" + strings.Repeat("l", 5e3): "zoo",
		"limit=9&contains=AB":                       "lab-a lab-b",
		"limit=1&contains=ab&after=lab-a":           "lab-b",
		"limit=9&contains=" + ids["zoo"]:            "zoo",
		"limit=9&after=zoo&contains=" + ids["zoo"]:  "",
		"limit=9&contains=" + ids["gone"]:           "",
	} {
		var tenants []string
		var line account.Line[account.Info]
		for text := range strings.Lines(w.as(t, rootOfHome, "GET", list+query, "").want(t, 200, "").body) {
			line.Item = nil
			if json.Unmarshal([]byte(text), &line) == nil && line.Item != nil && line.Item.State != account.Configured {
				tenants = append(tenants, line.Item.Name)
			}
		}
		if got := strings.Join(tenants, " "); got != want || !line.End {
			t.Errorf("%.40s lists %q, want %q", query, got, want)
		}
	}
	for _, query := range []string{"limit=0", "limit=1001", "limit=x", "after=art", "contains=a", "limit=1&month=1"} {
		w.as(t, rootOfHome, "GET", list+query, "").want(t, 400, "InvalidArgument")
	}
}
