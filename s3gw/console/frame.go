package console

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"ashlar/placement/health"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
)

//go:embed pages
var files embed.FS

// templates are parsed at their first use, so that commands start sooner.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(words).ParseFS(files, "pages/*.html"))
})

// words are what templates may call.
var words = template.FuncMap{
	"size": health.Size, "bytes": func(n int64) string { return health.Size(uint64(max(n, 0))) },
	"next": splitNext, "policy": directory.AttachedName, "number": number, "counted": counted, "link": link, "asset": assetURL,
	"visible": visible, "visibleLines": visibleLines, "visibleText": visibleText,
	"form": func(kind string) nameForm { return nameForms[kind] },
}

// number groups the digits of an integer that is not negative.
func number(n any) string {
	text := fmt.Sprint(n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return number(n) + " " + noun
}

// link adds names and values to a URL, without those whose value is empty.
func link(to string, pairs ...string) string {
	for _, p := range params(pairs...) {
		separator := "?"
		if strings.Contains(to, "?") {
			separator = "&"
		}
		to += separator + p.Name + "=" + url.QueryEscape(p.Value)
	}
	return to
}

// assetURL changes with the file, so that pages never meet an older release's file in a cache.
func assetURL(name string) (string, error) {
	content, err := files.ReadFile("pages" + name)
	return fmt.Sprintf("%s?%.4x", name, sha256.Sum256(content)), err
}

var assetTypes = map[string]string{".css": "text/css; charset=utf-8", ".mjs": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

func serveAsset(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", assetTypes[path.Ext(r.URL.Path)])
	w.Header().Set("Cache-Control", "max-age=300")
	http.ServeFileFS(w, r, files, "pages"+r.URL.Path)
}

// frame is what all pages are given.
type frame struct {
	Title string
	// Here is the path of the page, Who is signed in; nobody if that is empty.
	Here, Who string
	Menu      []menuSection
	Now       time.Time
	// Follow has the browser ask again every few seconds; Other is the query of the same
	// page where it is the other way.
	Follow bool
	Other  string
	// Error says what failed, and Notice what the previous request did.
	Error, Notice string
	// Back is where to go after an error, or to cancel.
	Back string
	// Writable shows the forms that change something.
	Writable bool
	Data     any

	v *visit // nil without a session
}

// ForUsers reports whether the page has more than the status, and scripts.
func (f frame) ForUsers() bool { return f.v != nil && f.v.Gateway != nil }

// With returns the frame with other data, for a part of a page.
func (f frame) With(data any) frame {
	f.Data = data
	return f
}

// frame returns the frame of a page for this visitor.
func (v *visit) frame(title string) frame {
	f := frame{Title: title, Here: v.section, Who: v.id.Name, Menu: v.menu(), Notice: v.notice(), Back: v.back, Writable: v.Gateway != nil && v.Gateway.Writable, v: v}
	if v.id.Kind == iam.Root {
		f.Who = "root key " + v.signer.AccessKey
	}
	return f
}

type menuSection struct {
	Title string
	Items []crumb
}

// menu reads no metadata, so that the cluster's pages work during an outage.
func (v *visit) menu() (sections []menuSection) {
	add := func(section, title, path string, shown bool) {
		if !shown {
			return
		}
		if len(sections) == 0 || sections[len(sections)-1].Title != section {
			sections = append(sections, menuSection{Title: section})
		}
		last := &sections[len(sections)-1]
		last.Items = append(last.Items, crumb{title, path})
	}
	forUsers := v.Gateway != nil
	own := func(action string) bool {
		return forUsers && v.id.Kind == iam.User && v.decide(v.id, v.r, action, v.id.ARN) == policy.Allow
	}
	for _, p := range pages {
		add("Cluster", p.title, p.path, v.operator && p.under == "" && discloses[p.path] == nil)
	}
	add("Cluster", "Traffic", trafficPath, v.operator && forUsers)
	add("Storage", "Buckets", bucketsPath, forUsers || v.oversees(bucketsPath) == nil)
	add("Storage", "Usage", accountPath, v.may(getUsage) && !v.may(listAccounts))
	add("Access", "Accounts", accountsPath, v.may(listAccounts))
	add("Access", "Users", usersPath, v.oversees(usersPath) == nil || v.may("iam:ListUsers"))
	add("Access", "Groups", groupsPath, v.may("iam:ListGroups"))
	add("Access", "Policies", policiesPath, v.may("iam:ListPolicies"))
	add("Access", "Check access", checkPath, v.mayCheck(allUsers(v.id)))
	add("Access", "Audit log", auditPath, v.may("ashlar:GetAuditLog"))
	add("Access", "My keys", keysPath, own("iam:ListAccessKeys") || own("iam:CreateAccessKey"))
	return sections
}
