package s3gw

import (
	"net/http"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// Some requests make calls of their own, and those must name the sender too.
func TestTheFeedNamesTheRequestOfEveryChange(t *testing.T) {
	w, rows := minioTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.as(t, rootOfHome, "POST", "/bucket?x-ashlar-changes=start", "")
	batch := `<Delete><Object><Key>copy</Key></Object></Delete>`
	missing := map[string]string{} // by request id
	for _, c := range []testCall{
		{method: "PUT", target: "/bucket/folder/key", body: "x"},
		{method: "PUT", target: "/bucket/copy", headers: map[string]string{"X-Amz-Copy-Source": "bucket/folder/key"}},
		{method: "POST", target: "/bucket?delete", body: batch, headers: map[string]string{"Content-Md5": md5Base64(batch)}},
		{method: "DELETE", target: "/bucket/folder", headers: map[string]string{"X-Minio-Force-Delete": "true"}},
	} {
		a := w.do(t, c)
		if a.status >= http.StatusMultipleChoices {
			t.Fatalf("%s %s: %s", c.method, c.target, a.body)
		}
		missing[a.header.Get("X-Amz-Request-Id")] = c.method + " " + c.target
	}
	feeds := meta.ScanRequest{Start: []byte{row.KindChange}, End: []byte{row.KindChange + 1}, Limit: 100}
	for shard := range ashlar.ShardID(2) {
		for r, err := range meta.Shard(rows, shard).Rows(t.Context(), feeds) {
			if err != nil {
				t.Fatal(err)
			}
			var change row.Change
			if row.Decode(r.Key, r.Value, &change) == nil { // the others are counters
				delete(missing, change.Request)
			}
		}
	}
	if len(missing) > 0 {
		t.Errorf("no change names %v", missing)
	}
}
