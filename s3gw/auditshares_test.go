package s3gw

import (
	"strings"
	"testing"
	"time"

	ring "ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
)

func TestAFloodOfChangesPushesOutNoRecord(t *testing.T) {
	keys, err := ring.Parse([]byte("sse-s3 one " + strings.Repeat("A", 43) + "="))
	if err != nil {
		t.Fatal(err)
	}
	w, _ := townWithIdleLog(t, store.Options{Keys: keys}, func(o *Options) { o.Keys = keys })
	log, tenant := w.server.audit, rootOfOther
	log.KeepBytes, log.ShareBytes = 50_000, 50_000
	w.runAudit(t)
	flood := func(who credential, bucket string) (accepted int) {
		w.as(t, who, "PUT", "/"+bucket, "").want(t, 200, "")
		document := denyTo("s3:GetObject", `"Resource":"arn:aws:s3:::`+bucket+"/"+strings.Repeat("x", 900)+`"`)
		for accepted < 60 && w.as(t, who, "PUT", "/"+bucket+"?policy", document).status < 300 {
			accepted++
		}
		return accepted
	}

	w.api(t, rootOfHome, "CreateUser", "UserName", "ann").wants(t, 200, "")
	if n := flood(tenant, "theirs"); n < 10 || n > 30 {
		t.Errorf("%d changes of another account were accepted", n)
	}
	w.as(t, tenant, "PUT", "/more", "").want(t, 503, "SlowDown")
	w.api(t, tenant, "CreateUser", "UserName", "more").wants(t, 400, "Throttling")
	w.as(t, tenant, "DELETE", "/theirs?policy", "").want(t, 204, "")
	if n := flood(rootOfHome, "own"); n != 60 {
		t.Errorf("only %d changes of the operator were accepted", n)
	}

	var bucket, key string
	for end := time.Now().Add(time.Minute); key == ""; time.Sleep(20 * time.Millisecond) {
		settings, err := log.Settings(t.Context())
		if err != nil || time.Now().After(end) {
			t.Fatalf("no records reach a bucket: %+v, %v", settings, err)
		}
		if bucket = settings.Bucket; bucket != "" {
			key = w.as(t, rootOfHome, "GET", "/"+bucket+"?prefix=log/", "").field("Key")
		}
	}
	w.wantAudit(t, rootOfHome, "&action=iam:*", "iam:CreateUser ann OK")
	w.wantAudit(t, rootOfHome, "&action=audit:BucketCreated", "audit:BucketCreated "+bucket+" OK")
	if h := w.as(t, rootOfHome, "HEAD", "/"+bucket+"/"+key, "").header; h.Get("X-Amz-Server-Side-Encryption") != "AES256" || h.Get("X-Amz-Expiration") == "" {
		t.Errorf("the records are unencrypted, or never expire: %v", h)
	}
	w.as(t, tenant, "GET", "/"+bucket+"/"+key, "").want(t, 403, "AccessDenied")
}
