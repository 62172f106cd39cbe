package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

const (
	// entriesMax is how many objects, groups or policies a page lists.
	entriesMax = 200
	// sortedMax bounds a folder that is sorted. S3 lists only by name, so all of it is read.
	sortedMax = 10_000
)

// folderPage is a page of the keys that start with Folder and Filter.
type folderPage struct {
	listing
	Bucket, Folder, Filter string
	Versions               bool
	// AsOf, unless zero, is the time whose objects are shown, in the tab of the versions.
	AsOf time.Time
	// Sort is a key of orders, with a minus for descending, or empty for S3's order.
	Sort           string
	TooLargeToSort bool
	// Later is any page but the first. Next is the URL of the next one.
	Later bool
	Next  string
	// Reachable are the folders that the visitor may list, if this one is denied.
	Reachable []policy.Folder
	// The visitor may do this with something on the page.
	MayDownload, MayDelete, MaySeeVersions, MaySeeSettings bool
}

func (v *visit) files() error {
	if !v.query.Has("bucket") {
		v.show(bucketsPath)
		return nil
	}
	b, err := bucketNamed(strings.TrimSpace(v.query.Get("bucket")))
	if err != nil {
		return err
	}
	// The form sends the folder URL-encoded once more, so that its line breaks stay as they are.
	within, err := url.QueryUnescape(v.query.Get("in"))
	if err != nil {
		return badRequest("The folder is not URL-encoded.")
	}
	prefix := within + v.query.Get("prefix")
	p := folderPage{Bucket: b.bucket, Folder: folderOf(prefix), Versions: v.query.Has("versions")}
	p.Filter = prefix[len(p.Folder):]
	if at := v.query.Get("at"); at != "" {
		if p.AsOf, err = parseAsOf(at, v.Clock()); err != nil {
			return err
		}
		p.Versions = true
		err = v.listAsOf(&p)
	} else if sort := v.query.Get("sort"); !p.Versions && orders[strings.TrimPrefix(sort, "-")] != nil {
		err = v.listSorted(&p, sort)
	}
	if err == nil && p.Sort == "" && p.AsOf.IsZero() {
		err = v.listByName(&p)
	}
	if err != nil && failureOf(err).status != http.StatusForbidden { // uploads may still be allowed
		return err
	}
	if err != nil && !p.Versions {
		if p.Reachable = v.foldersBelow(p.Bucket, p.Folder); len(p.Reachable) > 0 {
			err = nil
		}
	}
	if !p.Versions {
		p.Entries = slices.DeleteFunc(p.Entries, func(e entry) bool { return e.marks(p.Folder) })
		p.MayDownload, p.MayDelete = v.mayOnAny("s3:GetObject", &p), v.Gateway.Writable && v.mayOnAny("s3:DeleteObject", &p)
	}
	p.MaySeeVersions, p.MaySeeSettings = v.mayList("s3:ListBucketVersions", p.Bucket, prefix), v.maySeeSettings(p.Bucket)
	return v.pageWith(err, "folder", b.bucket, p)
}

// marks reports whether the entry is the empty object that keeps a folder in existence.
func (e entry) marks(folder string) bool { return e.Key == folder && e.Size == 0 }

func pageUnder(prefix string) s3.Query {
	return under(prefix, "delimiter", "/", "max-keys", strconv.Itoa(entriesMax))
}

func (v *visit) listByName(p *folderPage) (err error) {
	after := v.query.Get("after")
	q := params("list-type", "2", "continuation-token", after)
	if p.Versions {
		q = subresource("versions", "key-marker", after, "version-id-marker", v.query.Get("version"))
	}
	p.Later = after != ""
	p.listing, err = v.list(target{bucket: p.Bucket}, append(q, pageUnder(p.Prefix())...))
	if next := p.next.Token + p.next.Key; next != "" { // a listing has one of them
		p.Next = link(p.First(), "after", next, "version", p.next.Version)
	}
	return err
}

var orders = map[string]func(a, b entry) int{
	"name":     func(a, b entry) int { return cmp.Compare(a.Key, b.Key) },
	"size":     func(a, b entry) int { return cmp.Compare(a.Size, b.Size) },
	"modified": func(a, b entry) int { return a.LastModified.Compare(b.LastModified) },
}

// listSorted leaves p.Sort empty if the folder is too large.
func (v *visit) listSorted(p *folderPage, sort string) error {
	done, err := v.completing.enter(v.r.Context(), v.id.ARN)
	if err != nil {
		return err
	}
	defer done()
	var all listing
	for token, more := "", true; more; more = token != "" {
		l, err := v.list(target{bucket: p.Bucket}, under(p.Prefix(), "list-type", "2", "delimiter", "/", "continuation-token", token))
		all.Folders, all.Entries, token = append(all.Folders, l.Folders...), append(all.Entries, l.Entries...), l.next.Token
		if p.TooLargeToSort = len(all.Folders)+len(all.Entries) > sortedMax; p.TooLargeToSort || err != nil {
			return err
		}
	}
	column, descending := strings.CutPrefix(sort, "-")
	slices.SortStableFunc(all.Entries, orders[column])
	if descending {
		slices.Reverse(all.Entries)
	}
	if sort == "-name" {
		slices.Reverse(all.Folders)
	}
	from, _ := strconv.Atoi(v.query.Get("from"))
	from = min(max(from, 0), sortedMax)
	p.Sort, p.Later, p.Folders, p.Entries = sort, from > 0, window(all.Folders, from), window(all.Entries, from-len(all.Folders))
	if from+entriesMax < len(all.Folders)+len(all.Entries) {
		p.Next = link(p.First(), "from", strconv.Itoa(from+entriesMax))
	}
	return nil
}

// window copies the part of a list that is on a page which starts at from, possibly before the list.
func window[T any](list []T, from int) []T {
	clamp := func(i int) int { return min(max(i, 0), len(list)) }
	return slices.Clone(list[clamp(from):clamp(from+entriesMax)])
}

func (v *visit) mayOnAny(action string, p *folderPage) bool {
	return slices.ContainsFunc(p.Entries, func(e entry) bool { return v.may(action, p.Bucket, e.Key) }) ||
		slices.ContainsFunc(p.Folders, func(folder string) bool {
			q := v.question(action, p.Bucket, folder)
			q.AnyName = true
			return v.offers(q)
		})
}

func (v *visit) createFolder() error {
	t, err := bucketNamed(v.query.Get("bucket"))
	if err != nil {
		return err
	}
	parent, name := folderOf(v.query.Get("prefix")), strings.TrimSuffix(v.field("name"), "/")
	v.back, t.key = folderURL(t.bucket, parent), parent+name+"/"
	if slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return part == "" || part == "." || part == ".." }) {
		err = badRequest(`A folder's name cannot be empty, "." or "..".`)
	} else if err = v.call(request{method: http.MethodPut, target: t, header: http.Header{"If-None-Match": {"*"}}}, nil); hasCode(err, s3.PreconditionFailed) {
		err = conflict("This folder already exists.")
	}
	return v.created("folder", folderURL(t.bucket, t.key), err)
}

// folderOf returns a key up to its last slash.
func folderOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

func folderURL(bucket, prefix string) string {
	return link(filesPath, "bucket", bucket, "prefix", prefix)
}

// Prefix is what the page's keys start with.
func (p folderPage) Prefix() string { return p.Folder + p.Filter }

// Name returns a key relative to the folder.
func (p folderPage) Name(key string) string {
	return cmp.Or(strings.TrimPrefix(key, p.Folder), "(this folder)")
}

// URL returns the first page of a prefix, in the same view.
func (p folderPage) URL(prefix string) string {
	if !p.AsOf.IsZero() {
		return link(folderURL(p.Bucket, prefix), "at", p.AsOfText())
	}
	if p.Versions {
		return folderURL(p.Bucket, prefix) + "&versions"
	}
	return link(folderURL(p.Bucket, prefix), "sort", p.Sort)
}

// First is the URL of the first page.
func (p folderPage) First() string { return p.URL(p.Prefix()) }

// column is a heading that sorts. Order is its aria-sort.
type column struct{ Title, URL, Order string }

// Columns sort names in ascending order first, and the others in descending order.
func (p folderPage) Columns() (all []column) {
	for _, title := range []string{"Name", "Size", "Modified"} {
		c, name, next := column{Title: title}, strings.ToLower(title), p
		next.Sort = "-" + name
		switch cmp.Or(p.Sort, "name") {
		case name:
			c.Order = "ascending"
		case "-" + name:
			c.Order, next.Sort = "descending", name
		}
		if name == "name" && c.Order != "ascending" {
			next.Sort = ""
		}
		c.URL = next.First()
		all = append(all, c)
	}
	return all
}

type crumb struct{ Name, URL string }

// Trail leads from the bucket to the folder.
func (p folderPage) Trail() []crumb {
	trail, end := []crumb{{p.Bucket, p.URL("")}}, 0
	for name := range strings.SplitAfterSeq(p.Folder, "/") {
		end += len(name)
		if name != "" {
			trail = append(trail, crumb{cmp.Or(name[:len(name)-1], "(no name)"), p.URL(p.Folder[:end])})
		}
	}
	return trail
}
