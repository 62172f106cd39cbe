package console

import (
	"net/http"
	"slices"

	"ashlar/s3gw/s3"
)

// restore makes the newest version of a deleted object current again. It takes no version id
// from the browser, and removes only what the gateway has just listed as delete markers.
func (v *visit) restore() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	l, err := v.list(target{bucket: t.bucket}, append(params("prefix", t.key), s3.Param{Name: "versions"}))
	if err != nil {
		return err
	}
	own := slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Key != t.key })
	newest := slices.IndexFunc(own, func(e entry) bool { return !e.Deleted() })
	switch {
	case newest == 0:
		return &failure{status: http.StatusConflict, message: "The object is not deleted."}
	case newest < 0 && l.NextKeyMarker == t.key:
		return &failure{status: http.StatusConflict, message: "The object has too many delete markers. Remove them with an S3 client."}
	case newest < 0:
		return &failure{status: http.StatusNotFound, message: "The object has no version to restore."}
	}
	markers := own[:newest]
	if slices.ContainsFunc(markers, func(e entry) bool { return e.Version == "null" }) {
		// A concurrent PUT could take this id, and deleting it would then destroy that object.
		source := t.url()
		source.RawQuery = "versionId=" + string(s3.AppendEscaped(nil, own[newest].Version, false))
		header := http.Header{"X-Amz-Copy-Source": {source.String()}, "If-None-Match": {"*"}}
		if err := v.call(request{method: http.MethodPut, target: t, header: header}, nil); err != nil {
			return err
		}
		markers = nil
	}
	for _, m := range slices.Backward(markers) {
		if err := v.call(request{method: http.MethodDelete, target: t, query: s3.Query{{Name: "versionId", Value: m.Version}}}, nil); err != nil {
			return err
		}
	}
	return v.redirect(folderURL(t.bucket, t.key) + "&versions")
}
