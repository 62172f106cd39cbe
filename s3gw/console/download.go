package console

import (
	"cmp"
	"net/http"
	"time"

	"ashlar/s3gw/s3"
)

func (v *visit) download() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	a := v.attachmentOf(t)
	v.send(request{method: http.MethodGet, target: t, query: params("versionId", v.query.Get("version"))}, a)
	return a.err()
}

// attachment streams an object to the browser as a file to save. None of the object's own
// headers get there, so it cannot run in the console's origin.
type attachment struct {
	response
	browser http.ResponseWriter
	name    string
	// imageType, one of imageTypes, lets an <img> show it.
	imageType string
}

func (v *visit) attachmentOf(t target) *attachment {
	return &attachment{response: response{header: http.Header{}}, browser: v.w, name: cmp.Or(t.key[len(folderOf(t.key)):], "download")}
}

func (a *attachment) WriteHeader(status int) {
	a.status = status
	if status != http.StatusOK {
		return
	}
	saveAs(a.browser.Header(), a.name)
	if a.imageType != "" {
		a.browser.Header().Set("Content-Type", a.imageType)
	}
	a.browser.Header()["Content-Length"] = a.header["Content-Length"]
	a.browser.WriteHeader(status)
}

func saveAs(h http.Header, name string) {
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", "attachment; filename*=UTF-8''"+string(s3.AppendEscaped(nil, withoutInvisible(name), false)))
	h.Set("Content-Security-Policy", contentPolicy+"; sandbox")
}

func (a *attachment) Write(p []byte) (int, error) {
	if a.status != http.StatusOK {
		return a.response.Write(p)
	}
	return a.browser.Write(p)
}

// SetWriteDeadline lets the gateway extend the deadline while bytes flow.
func (a *attachment) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(a.browser).SetWriteDeadline(t)
}
