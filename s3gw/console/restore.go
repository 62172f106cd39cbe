package console

import (
	"net/http"
	"slices"

	"ashlar/s3gw/s3"
)

// restore makes a version current: the one that the query names, or the newest of a deleted object.
func (v *visit) restore() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	version := v.query.Get("version")
	v.back = objectURL(t)
	if v.asks() {
		return v.confirmRestore(t, version)
	}
	if version == "" {
		err = v.undelete(t)
	} else if err = v.checkPromise(t.bucket); err == nil {
		err = v.copyVersion(t, version, nil)
	}
	if err != nil {
		return err
	}
	return v.finish(v.back, "restored")
}

func (v *visit) confirmRestore(t target, version string) error {
	c := confirmation{Title: "Restore this object?", Names: []string{t.key}, Text: "Its newest version becomes current again.", Button: "Restore", Safe: true}
	if version == "" {
		return v.confirm(c)
	}
	h, err := v.head(t, version)
	if err != nil {
		return err
	}
	c.Title, c.Text = "Restore this version?", "A copy of the version of "+h.Get("Last-Modified")+" becomes the current version."
	if versioned, _ := v.promiseVersions(t.bucket); versioned {
		c.Text += " All other versions are kept."
	} else {
		c.Text, c.Safe = c.Text+" Unless versioning is enabled, it permanently replaces a version that was written without versioning.", false
	}
	return v.confirm(c)
}

// undelete takes no version id from the browser, and removes only what the gateway has just
// listed as delete markers.
func (v *visit) undelete(t target) error {
	l, err := v.list(target{bucket: t.bucket}, append(params("prefix", t.key), s3.Param{Name: "versions"}))
	if err != nil {
		return err
	}
	own := slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Key != t.key })
	newest := slices.IndexFunc(own, func(e entry) bool { return !e.Deleted() })
	switch {
	case newest == 0:
		return &failure{status: http.StatusConflict, message: "The object is not deleted."}
	case newest < 0 && l.next.Key == t.key:
		return &failure{status: http.StatusConflict, message: "The object has too many delete markers. Remove them with an S3 client."}
	case newest < 0:
		return &failure{status: http.StatusNotFound, message: "The object has no version to restore."}
	}
	markers := own[:newest]
	if slices.ContainsFunc(markers, func(e entry) bool { return e.Version == "null" }) {
		// A concurrent PUT could take this id, and deleting it would then destroy that object.
		return v.copyVersion(t, own[newest].Version, http.Header{"If-None-Match": {"*"}})
	}
	for _, m := range slices.Backward(markers) {
		if err := v.call(request{method: http.MethodDelete, target: t, query: s3.Query{{Name: "versionId", Value: m.Version}}}, nil); err != nil {
			return err
		}
	}
	return nil
}
