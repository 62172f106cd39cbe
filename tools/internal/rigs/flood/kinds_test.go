//go:build integration

package flood

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"ashlar"
	"ashlar/s3gw/bulk"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// The flooding account's buckets besides its private one.
const (
	// guarded has the costliest policy.
	guarded = "guarded"
	// public lets anybody delete and upload.
	public = "public"
)

// manner is how a flood's clients behave.
type manner int

const (
	eager          manner = iota // the next request follows the response at once
	reconnects                   // for each request
	sendsSlowly                  // 2 KiB of the body a second
	readsNothing                 // of the response's body
	stopsInHeaders               // shortly before their end
)

// A kind is one flood.
type kind struct {
	name    string
	clients int
	// want is an outcome that shows that the flood has reached the code that it is for.
	want string
	// failedPart is in a response with the status 200 if a part of the request has failed.
	failedPart string
	call       s3client.Call
	// zeros is the length of a body that is generated. With numbered, each request has a key of its own.
	zeros    int64
	numbered bool
	// sender is the access key; the default is noisy.
	sender string
	manner manner
}

const anonymous = "-"

func longKey(i int) string { return fmt.Sprintf("%s%04d", strings.Repeat("a", s3.KeyBytesMax-4), i) }

// repeated joins a format for the numbers from 1 to n.
func repeated(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i+1)
	}
	return b.String()
}

// document returns a call with a subresource and a body.
func document(method, bucket, subresource, body string) s3client.Call {
	sum := md5.Sum([]byte(body))
	return s3client.Call{Method: method, Bucket: bucket, Query: url.Values{subresource: {""}}, Body: []byte(body),
		Header: http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}}
}

func costliestPolicy() string {
	pattern := `"arn:aws:s3:::` + guarded + `/*` + strings.Repeat("a", 500) + `b%d*",`
	return `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":[` +
		strings.TrimSuffix(repeated(policy.BucketBytesMax/len(pattern)-1, pattern), ",") + `]}]}`
}

// bulkOf returns the write of objects with the longest keys.
func bulkOf(bucket string, objects int) s3client.Call {
	var body []byte
	for i := range objects {
		body = bulk.Append(body, &bulk.Object{Key: longKey(i), Data: []byte("x")})
	}
	return s3client.Call{Method: "POST", Bucket: bucket, Query: url.Values{bulk.Subresource: {""}}, Body: body}
}

func iamForm(bytes int) s3client.Call {
	form := "Action=ListUsers&Version=2010-05-08&PathPrefix=/"
	return s3client.Call{Method: "POST", Service: "iam", Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}},
		Body: []byte(form + strings.Repeat("x", bytes-len(form)))}
}

func postForm() s3client.Call {
	const field = "--B\r\nContent-Disposition: form-data; name=\"%s\"\r\n\r\nx\r\n"
	body := repeated(400, fmt.Sprintf(field, "x-ignore-%d")) + fmt.Sprintf(field, "key") + fmt.Sprintf(field, "file") + "--B--\r\n"
	return s3client.Call{Method: "POST", Bucket: noisy, Header: http.Header{"Content-Type": {"multipart/form-data; boundary=B"}}, Body: []byte(body)}
}

// kinds returns all floods. The bucket noisy has the objects small and large, and a page of the longest keys.
func kinds() []kind {
	on := func(method, key string) s3client.Call { return s3client.Call{Method: method, Bucket: noisy, Key: key} }
	copying, listing, longQuery := on("PUT", "copy"), on("GET", ""), on("GET", "small")
	copying.Header = http.Header{"X-Amz-Copy-Source": {noisy + "/large"}}
	listing.Query = url.Values{"list-type": {"2"}, "fetch-owner": {"true"}}
	longQuery.Query = url.Values{"a": strings.Fields(repeated(490, "%056d "))}
	// Only an accepted upload of this length gets 100 Continue.
	hugeUpload := on("PUT", "put/")
	hugeUpload.Header = http.Header{"Expect": {"100-continue"}}
	keys := "<Delete>" + repeated(1000, "<Object><Key>"+longKey(0)[4:]+"%04d</Key></Object>") + "</Delete>"
	elements := "<Delete>" + string(bytes.Repeat([]byte("<a/>"), s3.XMLBytesMax/4-5)) + "</Delete>"
	rules := "<LifecycleConfiguration>" + repeated(1000, "<Rule><Status>Enabled</Status><Filter><Prefix>%d/"+strings.Repeat("p", 900)+
		"</Prefix></Filter><Expiration><Days>999</Days></Expiration></Rule>") + "</LifecycleConfiguration>"
	parts := document("POST", noisy, "uploadId", "<CompleteMultipartUpload>"+
		repeated(store.PartsMax, "<Part><PartNumber>%d</PartNumber><ETag>%032[1]d</ETag></Part>")+"</CompleteMultipartUpload>")
	parts.Key, parts.Query = "upload", url.Values{"uploadId": {"unknown"}}
	return []kind{
		{name: "small GETs", clients: 500, want: "200", call: on("GET", "small")},
		{name: "HEADs of a bucket", clients: 500, want: "200", call: on("HEAD", "")},
		{name: "small PUTs", clients: 500, want: "200", call: on("PUT", "put/"), zeros: 4 * ashlar.KiB, numbered: true},
		{name: "PUTs of one key", clients: 500, want: "200", call: on("PUT", "put/one"), zeros: 4 * ashlar.KiB},
		{name: "PUTs of 8 MiB", clients: 200, want: "200", call: on("PUT", "put/"), zeros: 8 * ashlar.MiB, numbered: true},
		{name: "PUTs of 5 GiB", clients: 200, want: "100", call: hugeUpload, zeros: store.PutBytesMax, numbered: true},
		{name: "large GETs", clients: 300, want: "200", call: on("GET", "large")},
		{name: "copies", clients: 100, want: "200", call: copying, numbered: true},
		{name: "listings", clients: 2000, want: "200", call: listing},
		{name: "DeleteObjects", clients: 50, want: "200", failedPart: "<Error>", call: document("POST", guarded, "delete", keys)},
		{name: "completions", clients: 100, want: "404", call: parts},
		{name: "lifecycle rules", clients: 50, want: "200", call: document("PUT", guarded, "lifecycle", rules)},
		{name: "bulk writes", clients: 50, want: "200", failedPart: `"code"`, call: bulkOf(guarded, bulk.ObjectsMax)},
		{name: "IAM forms", clients: 500, want: "200", call: iamForm(api.FormBytesMax)},
		{name: "slow uploads", clients: 4800, want: sent, call: on("PUT", "put/"), zeros: 120 * ashlar.KiB, numbered: true, manner: sendsSlowly},
		{name: "slow large uploads", clients: 200, want: sent, call: on("PUT", "put/"), zeros: 64 * ashlar.MiB, numbered: true, manner: sendsSlowly},
		{name: "stalled downloads", clients: 2000, want: "200", call: on("GET", "large"), manner: readsNothing},
		{name: "unknown key", clients: 500, want: "403", call: on("GET", "small"), sender: "stranger"},
		{name: "anonymous long queries", clients: 500, want: "403", call: longQuery, sender: anonymous},
		{name: "anonymous denied XML", clients: 200, want: "403", call: document("POST", noisy, "delete", elements), sender: anonymous},
		{name: "anonymous parsed XML", clients: 200, want: "400", call: document("POST", public, "delete", elements), sender: anonymous},
		{name: "anonymous POST forms", clients: 500, want: "403", call: postForm(), sender: anonymous},
		{name: "anonymous slow IAM forms", clients: 2000, want: sent, call: iamForm(api.FormBytesMax), sender: anonymous, manner: sendsSlowly},
		{name: "new connections", clients: 500, want: "403", call: on("HEAD", ""), sender: anonymous, manner: reconnects},
		{name: "unfinished headers", clients: 17000, want: sent, manner: stopsInHeaders},
	}
}
