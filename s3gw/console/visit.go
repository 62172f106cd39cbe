package console

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// visit is a request of somebody who is signed in.
type visit struct {
	*Console
	w http.ResponseWriter
	r *http.Request
	// query names the bucket, object or user. Form fields cannot, because browsers change line
	// breaks in them.
	query  url.Values
	id     *iam.Identity
	signer sigv4.Signer
	// operator may see the pages about the cluster.
	operator bool
	// section is the path that the navigation marks.
	section string
}

const (
	filesPath   = "/files"
	keysPath    = "/keys"
	peoplePath  = "/iam"
	trafficPath = "/traffic"
	uploadPath  = "/upload"
)

// route is a request that a console for users accepts. Whatever changes something is a POST,
// which other sites cannot send.
type route struct {
	method, path, section string
	serve                 func(*visit) error
	// harmless is a POST that changes nothing.
	harmless bool
}

var routes = []route{
	{method: "GET", path: filesPath, section: filesPath, serve: (*visit).files},
	{method: "GET", path: "/download", section: filesPath, serve: (*visit).download},
	{method: "GET", path: "/share", section: filesPath, serve: (*visit).share},
	{method: "POST", path: "/share", section: filesPath, serve: (*visit).share, harmless: true},
	{method: "POST", path: uploadPath, section: filesPath, serve: (*visit).upload},
	{method: "POST", path: "/restore", section: filesPath, serve: (*visit).restore},
	{method: "POST", path: filesPath, section: filesPath, serve: (*visit).createBucket},
	{method: "GET", path: keysPath, section: keysPath, serve: (*visit).keys},
	{method: "POST", path: keysPath, section: keysPath, serve: (*visit).changeUser},
	{method: "GET", path: peoplePath, section: peoplePath, serve: (*visit).people},
	{method: "POST", path: peoplePath, section: peoplePath, serve: (*visit).createUser},
	{method: "POST", path: "/quota", section: "/buckets", serve: (*visit).setQuota},
	{method: "GET", path: trafficPath, section: trafficPath, serve: (*visit).traffic},
}

// failure is an error for the visitor, with its HTTP status. The gateway's have an S3 error code.
type failure struct {
	status        int
	code, message string
}

func (f *failure) Error() string {
	if f.code == "" {
		return f.message
	}
	return f.message + " (" + f.code + ")"
}

func badRequest(message string) error {
	return &failure{status: http.StatusBadRequest, message: message}
}

func denied(message string) error { return &failure{status: http.StatusForbidden, message: message} }

var errNotOperator = denied("This page needs the permission " + viewConsole + " in the root account.")

func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	e := s3.Classify(err)
	return &failure{e.Code.Status(), e.Code.String(), e.Text()}
}

// serveUser serves what only a console for users has. It reports false if the request is for a
// page about the cluster that the visitor may see, or for none at all.
func (v *visit) serveUser() bool {
	path := v.r.URL.Path
	at := slices.IndexFunc(routes, func(r route) bool { return r.path == path && r.method == v.r.Method })
	switch {
	case at >= 0:
		if err := v.follow(routes[at]); err != nil {
			v.fail(failureOf(err))
		}
	case v.operator || !slices.ContainsFunc(pages, func(p page) bool { return p.path == path }):
		return false
	case path == "/":
		http.Redirect(v.w, v.r, filesPath, http.StatusSeeOther)
	default:
		v.fail(failureOf(errNotOperator))
	}
	return true
}

func (v *visit) follow(r route) error {
	v.section = r.section
	if r.method == http.MethodPost && !r.harmless && !v.Gateway.Writable {
		return denied(`This console is read-only. An administrator can set console-mode = "` + ModeReadWrite + `" in gateway.toml.`)
	}
	if r.method == http.MethodPost && r.path != uploadPath {
		v.r.Body = http.MaxBytesReader(v.w, v.r.Body, formBytesMax)
		if v.r.ParseForm() != nil {
			return badRequest("The form is too large or malformed.")
		}
	}
	return r.serve(v)
}

func (v *visit) fail(f *failure) {
	if v.r.URL.Path == uploadPath {
		v.json(f.status, struct{ Error string }{f.Error()})
		return
	}
	page := v.frame(http.StatusText(f.status))
	if f.status == http.StatusForbidden {
		page.Title = "Access denied"
	}
	page.Error, page.Back = f.Error(), cmp.Or(v.section, filesPath)
	if key := v.query.Get("key"); key != "" {
		page.Back = folderURL(v.query.Get("bucket"), folderOf(key))
	}
	v.render(v.w, f.status, "error", page)
}

// frame returns the frame of a page for this visitor.
func (v *visit) frame(title string) frame {
	f := frame{Title: title, Here: v.section, Who: v.id.Name}
	if v.id.Kind == iam.Root {
		f.Who = "root key " + v.signer.AccessKey
	}
	if v.Gateway == nil {
		f.Pages = pages
		return f
	}
	f.Writable, f.Quotas = v.Gateway.Writable, v.Gateway.Writable && v.Gateway.Quotas != nil
	if v.operator {
		f.Pages = append(slices.Clone(pages), page{path: trafficPath, title: "Traffic"})
	}
	f.Pages = append(f.Pages, page{path: filesPath, title: "Files"})
	if v.id.Kind == iam.User {
		f.Pages = append(f.Pages, page{path: keysPath, title: "My keys"})
	}
	if v.decide(v.id, v.r, "iam:ListUsers", iam.ARN(v.id.Account, "user", "/", "")) == policy.Allow {
		f.Pages = append(f.Pages, page{path: peoplePath, title: "Manage users"})
	}
	return f
}

// page responds with a template.
func (v *visit) page(name, title string, data any) error {
	f := v.frame(title)
	f.Data = data
	v.render(v.w, http.StatusOK, name, f)
	return nil
}

func (v *visit) redirect(to string) error {
	http.Redirect(v.w, v.r, to, http.StatusSeeOther)
	return nil
}
