//go:build integration

package frozen

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// farDate is when locks end and rules apply. Versions 1 and 2 cannot store a date after 2262.
const farDate = "2200-01-01T00:00:00Z"

type header = map[string]string

// content has a short period, so that its pieces compress in the archive. The period is a prime, so no two pieces are equal.
func content(name string, size int) string {
	var period []byte
	for n := 0; len(period) < 1021; n++ {
		period = fmt.Appendf(period, "line %d of %.40s\n", n, name)
	}
	return string(bytes.Repeat(period[:1021], size/1021+1)[:size])
}

func request(method, path string) probe { return probe{Request: method + " " + endpoint + path} }

func (p probe) with(h header, body string) probe {
	p.Header, p.Body = h, body
	return p
}

func (p probe) wanting(status string) probe {
	p.Want = facts{"status": {status}}
	return p
}

// returning wants a body.
func (p probe) returning(body string) probe {
	p.Want = facts{"status": {"200"}, "sha256": {digest([]byte(body))}}
	return p
}

func iam(action string, pairs ...string) probe {
	form := url.Values{"Action": {action}, "Version": {"2010-05-08"}}
	for pair := range slices.Chunk(pairs, 2) {
		form.Set(pair[0], pair[1])
	}
	return request("POST", "/").with(nil, form.Encode())
}

// writer fills a store through the binary of a release.
type writer struct {
	*machine
	// asked become the manifest's probes. Each already wants what is known without the release.
	asked []probe
}

// do sends a request that must succeed.
func (w *writer) do(p probe) facts {
	w.Helper()
	got, err := w.ask(p)
	if err != nil || p.Command == "" && got["status"][0][0] != '2' {
		w.Fatalf("%s %.200s: %v %v", p.Request, p.Body, err, got)
	}
	return got
}

// note adds a probe. Unless it wants another status, that is 200.
func (w *writer) note(p probe) {
	if p.Want == nil && p.Command == "" {
		p = p.wanting("200")
	}
	w.asked = append(w.asked, p)
}

// Facts that a store keeps, unlike the date or the id of a request.
var (
	lasting   = regexp.MustCompile(`^(/|etag$|last-modified$|cache-control$|content-disposition$|x-amz-)`)
	ephemeral = regexp.MustCompile(`^x-amz-(request-id|id-2|bucket-region)$|RequestId$|^/(Error|ErrorResponse/Error)/[^C]|^/position$`)
)

// record checks the release's response to a probe, and adds the rest of that response to what the probe wants.
func (w *writer) record(p probe) probe {
	w.check("the release", []probe{p})
	got, err := w.ask(p)
	must(w.T, err)
	maps.DeleteFunc(got, func(name string, _ []string) bool {
		ofObject := name == "content-type" && p.Want["sha256"] != nil
		return !ofObject && !lasting.MatchString(name) || ephemeral.MatchString(name)
	})
	maps.Copy(got, p.Want)
	if len(got) == 0 {
		w.Fatalf("%s prints nothing", p.Command)
	}
	p.Want = got
	return p
}

// put stores an object, and returns the path of its version.
func (w *writer) put(path string, size int, h header) string {
	body := content(path, size)
	if id := w.do(request("PUT", path).with(h, body))["x-amz-version-id"]; id != nil {
		path += "?versionId=" + id[0]
	}
	w.note(request("GET", path).with(header{"x-amz-checksum-mode": "ENABLED"}, "").returning(body))
	return path
}

// upload stores parts. It returns the request that completes them, and the one that then reads the object.
func (w *writer) upload(path string, h header, sizes ...int) (complete, read probe) {
	upload := path + "?uploadId=" + url.QueryEscape(w.do(request("POST", path+"?uploads").with(h, ""))["/InitiateMultipartUploadResult/UploadId"][0])
	var all, list string
	for i, size := range sizes {
		number := 2*i + 1
		part := content(fmt.Sprint(number, path), size)
		etag := w.do(request("PUT", fmt.Sprint(upload, "&partNumber=", number)).with(nil, part))["etag"][0]
		all, list = all+part, list+fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", number, etag)
	}
	return request("POST", upload).with(nil, "<CompleteMultipartUpload>"+list+"</CompleteMultipartUpload>").wanting("200"), request("GET", path).returning(all)
}

func (w *writer) putParts(path string, h header, sizes ...int) {
	complete, read := w.upload(path, h, sizes...)
	w.do(complete)
	w.note(read)
}

// configure sets a subresource.
func (w *writer) configure(path, body string) {
	w.do(request("PUT", path).with(nil, body))
	w.note(request("GET", path))
}

func (w *writer) bucket(name string, h header) {
	w.do(request("PUT", "/"+name).with(h, ""))
	w.note(request("GET", "/"+name+"?versions&prefix=old/"))
	w.note(request("GET", "/"+name+"?list-type=2&prefix=old/"))
	body := content(name, 3000)
	w.Sequel = append(w.Sequel, request("PUT", "/"+name+"/new/object").with(nil, body).wanting("200"), request("GET", "/"+name+"/new/object").returning(body))
}

// fill stores something of each kind that the release has. Encrypted bytes do not compress, so there are few of them.
func (w *writer) fill() {
	w.plainObjects()
	w.versions()
	w.locks()
	if !w.isByHand() {
		w.encryptedObjects()
	}
	w.rules()
	w.identities()
	if w.Version >= 2 {
		w.quota()
	}
	if w.Version >= 3 && w.isDev() && w.Standby == "" {
		w.storageClass()
	}
	if w.Version >= 4 {
		w.account()
	}
	if w.Version >= 5 {
		w.compressedObjects()
	}
	w.note(request("GET", "/"))
	if w.Version >= 4 {
		w.note(probe{Command: "audit --json --endpoint " + endpoint, Grows: true})
	}
}

func (w *writer) plainObjects() {
	w.bucket("plain", nil)
	w.put("/plain/old/empty", 0, nil)
	w.put("/plain/old/gr%C3%BC%C3%9Fe%20%26%20%2B//x", 10, nil)
	sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(content("/plain/old/described", 5000))))
	w.put("/plain/old/described", 5000, header{"Content-Type": "text/plain", "Cache-Control": "max-age=60", "Content-Disposition": "inline",
		"x-amz-meta-colour": "green", "x-amz-tagging": "project=apollo", "x-amz-checksum-crc32": base64.StdEncoding.EncodeToString(sum)})
	w.note(request("GET", "/plain/old/described?tagging"))
	w.note(request("GET", "/plain/old/described?acl"))
	w.do(request("PUT", "/plain/old/copy").with(header{"x-amz-copy-source": "/plain/old/described"}, ""))
	w.note(request("GET", "/plain/old/copy").returning(content("/plain/old/described", 5000)))
	w.do(request("PUT", "/plain/old/overwritten").with(nil, "before"))
	w.put("/plain/old/overwritten", 100, nil)
	w.do(request("PUT", "/plain/old/deleted").with(nil, content("deleted", 5000)))
	w.do(request("DELETE", "/plain/old/deleted"))
	w.note(request("GET", "/plain/old/deleted").wanting("404"))
	if !w.isContainer() { // it would encrypt them
		w.put("/plain/old/large", 9<<20+1, nil)
		w.putParts("/plain/old/parts", nil, 5<<20, 1234)
	}
	complete, read := w.upload("/plain/new/upload", nil, 4321)
	parts := probe{Request: strings.Replace(complete.Request, "POST", "GET", 1)}
	w.Sequel = append(w.Sequel, w.record(parts.wanting("200")), complete, read)
}

func (w *writer) versions() {
	w.bucket("versions", nil)
	w.do(request("PUT", "/versions/old/key").with(nil, "before versioning"))
	w.note(request("GET", "/versions/old/key?versionId=null").returning("before versioning"))
	w.configure("/versions?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	if w.Version >= 2 {
		w.run("changes versions --start --keep 36500d --endpoint " + endpoint)
		w.note(probe{Command: "changes versions --prefix old/ --since 2000-01-01T00:00:00Z --endpoint " + endpoint})
	}
	w.put("/versions/old/key", 100, nil)
	w.put("/versions/old/key", 200, nil)
	w.note(request("GET", "/versions/old/key").returning(content("/versions/old/key", 200)))
	w.put("/versions/old/hidden", 300, nil)
	w.do(request("DELETE", "/versions/old/hidden"))
	w.note(request("GET", "/versions/old/hidden").wanting("404"))
}

func (w *writer) locks() {
	w.bucket("locked", header{"x-amz-bucket-object-lock-enabled": "true"})
	retained := w.put("/locked/old/retained", 100, header{"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": farDate})
	held := w.put("/locked/old/held", 100, header{"x-amz-object-lock-legal-hold": "ON"})
	w.note(request("DELETE", retained).wanting("403"))
	w.note(request("DELETE", held).wanting("403"))
	w.configure("/locked?object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
		"<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
}

func (w *writer) encryptedObjects() {
	w.bucket("encrypted", nil)
	w.configure("/encrypted?encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"+
		"<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>")
	w.put("/encrypted/old/small", 100, nil)
	w.put("/encrypted/old/chunks", 66_000, nil)
	w.putParts("/encrypted/old/part", nil, 2000)
	if w.isDev() || slices.Contains(w.Env, minioKMSKey) {
		w.put("/encrypted/old/kms", 2000, header{"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "k1"})
	}
	if w.isDev() {
		key := []byte("the key of the customer, for AES")
		sum := md5.Sum(key)
		const prefix = "x-amz-server-side-encryption-customer-"
		h := header{prefix + "algorithm": "AES256", prefix + "key": base64.StdEncoding.EncodeToString(key), prefix + "key-md5": base64.StdEncoding.EncodeToString(sum[:])}
		w.do(probe{Request: "PUT " + tlsEndpoint + "/encrypted/old/customer"}.with(h, content("customer", 2000)))
		w.note(probe{Request: "GET " + tlsEndpoint + "/encrypted/old/customer"}.with(h, "").returning(content("customer", 2000)))
	}
}

func (w *writer) compressedObjects() {
	w.bucket("compressed", nil)
	w.run("bucket compression compressed on" + w.where())
	w.eventually(func() error { // until the gateway applies it
		w.do(request("PUT", "/compressed/old/first").with(nil, content("first", 8000)))
		if saved := w.do(probe{Command: "bucket compression compressed --json" + w.where()})["/saved_bytes"]; saved == nil || saved[0] == "0" {
			return fmt.Errorf("the bucket saves %v bytes", saved)
		}
		return nil
	})
	w.note(request("GET", "/compressed/old/first").returning(content("first", 8000)))
	w.put("/compressed/old/large", 2<<20, nil)
	var encrypted header
	if !w.isByHand() {
		encrypted = header{"x-amz-server-side-encryption": "AES256"}
	}
	w.putParts("/compressed/old/parts", encrypted, 5<<20, 1234)
}

func (w *writer) rules() {
	w.bucket("rules", nil)
	w.put("/rules/old/public", 100, nil)
	w.configure("/rules?publicAccessBlock", "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>")
	w.configure("/rules?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::rules/old/*"}]}`)
	w.configure("/rules?tagging", "<Tagging><TagSet><Tag><Key>team</Key><Value>physics</Value></Tag></TagSet></Tagging>")
	w.configure("/rules?cors", "<CORSConfiguration><CORSRule><AllowedOrigin>https://example.org</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>")
	w.configure("/rules?website", "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>")
	w.configure("/rules?lifecycle", "<LifecycleConfiguration><Rule><ID>far</ID><Filter><Prefix>old/</Prefix></Filter><Status>Enabled</Status>"+
		"<Expiration><Date>"+farDate+"</Date></Expiration></Rule></LifecycleConfiguration>")
	anonymous := func(path string) probe { return probe{Request: "GET " + endpoint + path, AccessKey: "anonymous"} }
	w.note(anonymous("/rules/old/public").returning(content("/rules/old/public", 100)))
	w.note(anonymous("/plain/old/described").wanting("403"))
}

func (w *writer) identities() {
	reading := func(bucket string) string {
		return `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::` + bucket + `/*"}]}`
	}
	arn := w.do(iam("CreatePolicy", "PolicyName", "read-plain", "PolicyDocument", reading("plain")))["/CreatePolicyResponse/CreatePolicyResult/Policy/Arn"][0]
	w.do(iam("CreateGroup", "GroupName", "readers"))
	w.do(iam("AttachGroupPolicy", "GroupName", "readers", "PolicyArn", arn))
	w.do(iam("CreateUser", "UserName", "ann", "Path", "/staff/"))
	w.do(iam("AddUserToGroup", "GroupName", "readers", "UserName", "ann"))
	w.do(iam("PutUserPolicy", "UserName", "ann", "PolicyName", "own", "PolicyDocument", reading("locked")))
	w.do(iam("CreateRole", "RoleName", "auditor", "AssumeRolePolicyDocument",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"`+strings.Replace(arn, "policy/read-plain", "root", 1)+`"},"Action":"sts:AssumeRole"}]}`))
	newKey := func() (id string, get func(path string) probe) {
		const at = "/CreateAccessKeyResponse/CreateAccessKeyResult/AccessKey/"
		key := w.do(iam("CreateAccessKey", "UserName", "ann"))
		return key[at+"AccessKeyId"][0], func(path string) probe {
			return probe{Request: "GET " + endpoint + path, AccessKey: key[at+"AccessKeyId"][0], Secret: key[at+"SecretAccessKey"][0]}
		}
	}
	id, get := newKey()
	w.do(iam("DeleteAccessKey", "UserName", "ann", "AccessKeyId", id))
	w.note(get("/plain/old/described").wanting("403"))
	id, get = newKey()
	w.do(iam("UpdateAccessKey", "UserName", "ann", "AccessKeyId", id, "Status", "Inactive"))
	w.note(get("/plain/old/described").wanting("403"))
	_, get = newKey()
	w.note(get("/plain/old/described").returning(content("/plain/old/described", 5000)))
	w.note(get("/locked/old/held").returning(content("/locked/old/held", 100)))
	w.note(get("/rules?tagging").wanting("403"))
	for _, p := range []probe{iam("ListUsers"), iam("ListAccessKeys", "UserName", "ann"), iam("GetGroup", "GroupName", "readers"), iam("GetRole", "RoleName", "auditor"),
		iam("GetUserPolicy", "UserName", "ann", "PolicyName", "own"), iam("GetPolicyVersion", "PolicyArn", arn, "VersionId", "v1")} {
		w.note(p)
	}
}

// account has a bucket that the root key of the cluster cannot read.
func (w *writer) account() {
	key := w.do(probe{Command: "account create physics --max-bytes 10GB --json --endpoint " + endpoint})
	own := func(p probe) probe {
		p.AccessKey, p.Secret = key["/access_key"][0], key["/secret_key"][0]
		return p
	}
	w.eventually(func() error { return w.compare(own(request("PUT", "/physics")).wanting("200")) })
	w.do(own(request("PUT", "/physics/old/result")).with(nil, "42"))
	w.note(own(request("GET", "/physics/old/result")).returning("42"))
	w.note(request("GET", "/physics/old/result").wanting("403"))
}

func (w *writer) quota() {
	w.do(request("PUT", "/full"))
	w.put("/full/old/only", 100, nil)
	w.run("bucket quota full --objects 1" + w.where())
	second := request("PUT", "/full/old/second")
	second.Want = facts{"/Error/Code": {"QuotaExceeded"}}
	w.note(second)
}

func (w *writer) storageClass() {
	w.run("class create FAST --code 2+2 --stripe-size 2MiB" + w.where())
	class := header{"x-amz-storage-class": "FAST"}
	w.eventually(func() error { return w.compare(request("PUT", "/plain/old/fast").with(class, "").wanting("200")) })
	w.put("/plain/old/fast", 3<<20, class)
}
