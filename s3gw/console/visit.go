package console

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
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
	// back is where to go after an error, or instead of confirming.
	back string
}

const (
	bucketsPath  = "/buckets"
	filesPath    = "/files"
	usersPath    = "/users"
	keysPath     = "/keys"
	groupsPath   = "/groups"
	policiesPath = "/policies"
	checkPath    = "/check"
	trafficPath  = "/traffic"
	uploadPath   = "/upload"
	objectPath   = "/object"
	downloadPath = "/download"
	previewPath  = "/preview"
	accountsPath = "/accounts"
	accountPath  = "/account"
	auditPath    = "/audit"
)

// largeFormBytesMax has space for a page of the longest keys, or 1,000 lifecycle rules.
const largeFormBytesMax = 1 << 20

// route is a request that a console for users accepts. Whatever changes something is a POST,
// which other sites cannot send.
type route struct {
	method, path, section string
	serve                 func(*visit) error
	// harmless is a POST that changes nothing.
	harmless bool
	// large accepts a large form: a selection or a document.
	large bool
}

var routes = []route{
	{method: "GET", path: filesPath, section: bucketsPath, serve: (*visit).files},
	{method: "POST", path: filesPath, section: bucketsPath, serve: (*visit).createBucket},
	{method: "POST", path: "/folder", section: bucketsPath, serve: (*visit).createFolder},
	{method: "GET", path: objectPath, section: bucketsPath, serve: (*visit).details},
	{method: "GET", path: downloadPath, section: bucketsPath, serve: (*visit).download},
	{method: "GET", path: previewPath, section: bucketsPath, serve: (*visit).image},
	{method: "GET", path: "/tags", section: bucketsPath, serve: (*visit).editTags},
	{method: "POST", path: "/tags", section: bucketsPath, serve: (*visit).editTags, large: true},
	{method: "POST", path: "/archive", section: bucketsPath, serve: (*visit).archive, harmless: true, large: true},
	{method: "GET", path: "/share", section: bucketsPath, serve: (*visit).share},
	{method: "POST", path: "/share", section: bucketsPath, serve: (*visit).share, harmless: true},
	{method: "POST", path: uploadPath, section: bucketsPath, serve: (*visit).upload},
	{method: "POST", path: "/delete", section: bucketsPath, serve: (*visit).deleteSelection, large: true},
	{method: "POST", path: "/delete-version", section: bucketsPath, serve: (*visit).deleteVersion},
	{method: "POST", path: "/restore", section: bucketsPath, serve: (*visit).restore},
	{method: "GET", path: "/bucket", section: bucketsPath, serve: (*visit).settings},
	{method: "POST", path: "/versioning", section: bucketsPath, serve: (*visit).setVersioning},
	{method: "POST", path: "/quota", section: bucketsPath, serve: (*visit).setQuota},
	{method: "POST", path: "/delete-bucket", section: bucketsPath, serve: (*visit).deleteBucket},
	{method: "GET", path: "/rule", section: bucketsPath, serve: (*visit).rule},
	{method: "POST", path: "/rule", section: bucketsPath, serve: (*visit).rule},
	{method: "GET", path: "/lifecycle", section: bucketsPath, serve: (*visit).editLifecycle},
	{method: "POST", path: "/lifecycle", section: bucketsPath, serve: (*visit).editLifecycle, large: true},
	{method: "GET", path: "/iam", section: usersPath, serve: (*visit).people},
	{method: "POST", path: "/iam", section: usersPath, serve: (*visit).createUser},
	{method: "GET", path: keysPath, section: keysPath, serve: (*visit).keys},
	{method: "POST", path: keysPath, section: keysPath, serve: (*visit).changeUser},
	{method: "GET", path: groupsPath, section: groupsPath, serve: (*visit).groups},
	{method: "POST", path: groupsPath, section: groupsPath, serve: (*visit).createGroup},
	{method: "GET", path: "/group", section: groupsPath, serve: (*visit).group},
	{method: "POST", path: "/group", section: groupsPath, serve: (*visit).changeGroup},
	{method: "GET", path: policiesPath, section: policiesPath, serve: (*visit).policies},
	{method: "GET", path: "/policy", section: policiesPath, serve: (*visit).editPolicy},
	{method: "POST", path: "/policy", section: policiesPath, serve: (*visit).editPolicy, large: true},
	{method: "GET", path: checkPath, section: checkPath, serve: (*visit).checkAccess},
	{method: "GET", path: accountsPath, section: accountsPath, serve: (*visit).tenants},
	{method: "POST", path: accountsPath, section: accountsPath, serve: (*visit).createTenant},
	{method: "GET", path: accountPath, section: accountPath, serve: (*visit).tenant},
	{method: "POST", path: accountPath, section: accountsPath, serve: (*visit).changeTenant},
	{method: "GET", path: auditPath, section: auditPath, serve: (*visit).auditLog},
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

func conflict(message string) error { return &failure{status: http.StatusConflict, message: message} }

// hasCode reports whether the gateway responded with that error.
func hasCode(err error, code s3.Code) bool { return err != nil && failureOf(err).code == code.String() }

var errNotOperator = denied("This page needs the permission " + viewConsole + " in the root account.")

func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	e := s3.Classify(err)
	return &failure{e.Code.Status(), e.Code.String(), e.Text()}
}

// serveUser serves what only a console for users has. It reports false if the request is for
// one of pages that the visitor may open, or for none at all.
func (v *visit) serveUser() bool {
	path := v.r.URL.Path
	at := slices.IndexFunc(routes, func(r route) bool { return r.path == path && r.method == v.r.Method })
	switch {
	case at >= 0:
		if err := v.follow(routes[at]); err != nil {
			v.fail(failureOf(err))
		}
	case v.operator || path == bucketsPath || path == usersPath || !slices.ContainsFunc(pages, func(p page) bool { return p.path == path }):
		return false
	case path == "/":
		http.Redirect(v.w, v.r, v.firstPage(), http.StatusSeeOther)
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
		if err := v.readForm(r.large); err != nil {
			return err
		}
	}
	return r.serve(v)
}

// readForm reads one large form of a user at a time, since no permission is checked yet.
func (v *visit) readForm(large bool) error {
	limit := int64(formBytesMax)
	if large {
		done, err := v.completing.enter(v.r.Context(), v.id.ARN)
		if err != nil {
			return err
		}
		defer done()
		limit = largeFormBytesMax
	}
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, limit)
	if v.r.ParseForm() != nil {
		return badRequest("The form is too large or malformed.")
	}
	return nil
}

// field returns a field of the posted form, without surrounding space.
func (v *visit) field(name string) string { return strings.TrimSpace(v.r.PostForm.Get(name)) }

func (v *visit) fail(f *failure) {
	if v.r.URL.Path == uploadPath {
		v.json(f.status, struct{ Error string }{f.Error()})
		return
	}
	page := v.frame(http.StatusText(f.status))
	if f.status == http.StatusForbidden {
		page.Title = "Access denied"
	}
	page.Error, page.Back = f.Error(), cmp.Or(v.back, v.section, "/")
	if page.Back == v.r.URL.RequestURI() && v.r.Method == http.MethodGet { // it would fail again
		page.Back = "/"
	}
	if key := v.query.Get("key"); key != "" {
		page.Back = folderURL(v.query.Get("bucket"), folderOf(key))
	}
	v.render(v.w, f.status, "error", page)
}

// page responds with a template.
func (v *visit) page(name, title string, data any) error {
	return v.pageWith(nil, name, title, data)
}

// pageWith responds with a template that shows the problem, if there is one.
func (v *visit) pageWith(problem error, name, title string, data any) error {
	f, status := v.frame(title), http.StatusOK
	f.Data = data
	if problem != nil {
		failed := failureOf(problem)
		f.Error, status = failed.Error(), failed.status
	}
	v.render(v.w, status, name, f)
	return nil
}

func (v *visit) redirect(to string) error {
	http.Redirect(v.w, v.r, to, http.StatusSeeOther)
	return nil
}
