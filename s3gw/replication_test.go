package s3gw

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/standby/sitesync"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
)

func taggingOf(value string) string {
	return "<Tagging><TagSet><Tag><Key>a</Key><Value>" + value + "</Value></Tag></TagSet></Tagging>"
}

func (s *replicaSite) putParts(key string, parts ...string) {
	_, rest, _ := strings.Cut(s.call("POST", "/bucket/"+key+"?uploads", "", "X-Amz-Checksum-Algorithm", "CRC32", "X-Amz-Tagging", "a=b").body, "<UploadId>")
	id, _, _ := strings.Cut(rest, "<")
	list := ""
	for i, part := range parts {
		a := s.call("PUT", fmt.Sprintf("/bucket/%s?uploadId=%s&partNumber=%d", key, id, i+1), part, "X-Amz-Checksum-Crc32", crc32Base64(part))
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag><ChecksumCRC32>%s</ChecksumCRC32></Part>", i+1, a.header.Get("ETag"), crc32Base64(part))
	}
	s.must("POST", "/bucket/"+key+"?uploadId="+id, "<CompleteMultipartUpload>"+list+"</CompleteMultipartUpload>")
}

// eachKindOfTarget runs a test from a to b, which is Ashlar or any other store.
func eachKindOfTarget(t *testing.T, deletes bool, run func(t *testing.T, a, b *replicaSite)) {
	t.Parallel()
	for name, foreign := range map[string]bool{"to Ashlar": false, "to any store": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newReplicaSite(t).start(nil).withLock()
			b.foreign = foreign
			run(t, newReplicaSite(t).start(declare(t, deletes, b)), b)
		})
	}
}

func TestReplicationCopiesEverything(t *testing.T) {
	eachKindOfTarget(t, true, func(t *testing.T, a, b *replicaSite) {
		a.must("PUT", "/bucket/old", "before versioning")
		a.withLock().must("PUT", "/bucket/old", "second")
		a.must("PUT", "/bucket/old", "third")
		a.replicate(replicationRule("", ""))
		a.must("PUT", "/bucket/%C3%BC%20%2B%25%3F%23/../x//%0A", "", "X-Amz-Meta-Note", "=?UTF-8?Q?gr=C3=BCn?=", "X-Amz-Meta-Empty", "",
			"Content-Encoding", "gzip", "Cache-Control", "a,  b", "X-Amz-Tagging", "a%20b=c%2Bd")
		a.must("PUT", "/bucket/locked", "x", "X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", "2098-01-01T00:00:00.123456Z")
		a.putParts("parts", strings.Repeat("p", 9<<20), "end")
		gone := a.must("PUT", "/bucket/gone", "x")
		marker := a.must("DELETE", "/bucket/old", "")
		a.await(upToDate)
		a.verify(8)
		b.call("GET", "/bucket/old", "").want(t, 404, "NoSuchKey")

		a.must("DELETE", "/bucket/old?versionId="+marker, "")
		a.must("DELETE", "/bucket/gone?versionId="+gone, "")
		a.must("PUT", "/bucket/old?tagging&versionId=null", taggingOf("new"))
		a.must("DELETE", "/bucket/parts?tagging", "")
		a.must("PUT", "/bucket/locked?retention", documents["PutObjectRetention"])
		a.must("PUT", "/bucket/locked?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
		a.await(upToDate)
		a.verify(6)
		a.has("old", "third", "COMPLETED")
		if h := b.call("HEAD", "/bucket/locked", "").header; h.Get("X-Amz-Object-Lock-Legal-Hold") != "ON" || h.Get("X-Amz-Object-Lock-Retain-Until-Date") < "2099" {
			t.Errorf("the lock of the copy: %v", h)
		}
		if !b.foreign {
			b.has("old", "third", "REPLICA")
			a.listsAs(b)
		}
	})
}

func TestVerifyFindsWhatResyncSends(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		for _, key := range []string{"lost", "tagged", "covered", "kept"} {
			a.withLock().must("PUT", "/bucket/"+key, key)
		}
		a.replicate(replicationRule("", ""))
		a.await(upToDate)
		a.must("DELETE", "/bucket/kept?versionId="+a.must("HEAD", "/bucket/kept", ""), "") // the target keeps deleted versions
		a.await(upToDate)
		b.must("DELETE", "/bucket/lost?versionId="+b.must("HEAD", "/bucket/lost", ""), "")
		b.must("PUT", "/bucket/tagged?tagging", taggingOf("theirs"))
		b.must("PUT", "/bucket/covered", "theirs")
		stay := []string{"differs covered current here, but not there", "differs tagged tags", "extra covered", "extra kept"}
		a.verify(5, append(stay, "missing lost it was sent, and is gone")...)
		before := b.contents.Load()
		a.must("POST", "/bucket?"+replicator.SubresourceResync, "")
		a.await(upToDate)
		a.verify(5, stay...)
		if n := b.contents.Load() - before; n != 1 {
			t.Errorf("the resync sent %d objects", n)
		}
	})
}

func TestRejectedVersionIsSentLater(t *testing.T) {
	eachKindOfTarget(t, false, func(t *testing.T, a, b *replicaSite) {
		b.rejects.Store(new(func(r *http.Request) bool { return r.ContentLength == 3 }))
		a.withLock().replicate(replicationRule("", ""))
		first := a.must("PUT", "/bucket/k", "one")
		a.must("PUT", "/bucket/k", "second")
		if f := a.await("failing 1 3")[0].Failures; len(f) != 1 || f[0].Version != first || !strings.Contains(f[0].Error, "403 AccessDenied") {
			t.Errorf("%+v", f)
		}
		a.has("k?versionId="+first, "one", "FAILED")
		b.rejects.Store(nil)
		a.await(upToDate)
		a.has("k?versionId="+first, "one", "COMPLETED")
		a.verify(2) // and the second one is current
	})
}

func TestDestinationIsOffline(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	b, c := newReplicaSite(t).start(nil).withLock(), newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b, c)).withLock()
	rules := []string{replicationRule("t0", ""), replicationRule("t1", "")}
	a.replicate(rules...)
	a.await(upToDate, upToDate)
	b.offline.Store(true)
	for i := range 600 {
		a.must("PUT", fmt.Sprint("/bucket/", i%50), "12345")
	}
	if s := a.await("away 600 3000", upToDate)[0]; s.LagSeconds <= 0 || !strings.Contains(s.Error, "502") {
		t.Errorf("%+v", s)
	}
	a.has("1", "12345", "PENDING")

	// The feed is lost meanwhile, as after a restore or a month.
	backend := a.server.backend.(*store.Store)
	setting, _ := backend.Setting(t.Context(), "bucket", replicator.Reader.Name)
	for _, value := range [][]byte{nil, setting} {
		if err := backend.Subscribe(t.Context(), "bucket", replicator.Reader, func(store.Access) ([]byte, error) { return value, nil }); err != nil {
			t.Fatal(err)
		}
	}
	a.must("PUT", "/bucket?replication", replicationDoc(rules...))
	b.offline.Store(false)
	a.await(upToDate, upToDate)
	a.listsAs(b)
	if n := c.contents.Load(); n != 600 {
		t.Errorf("the other destination got %d objects", n)
	}
}

func TestReplicationBothWays(t *testing.T) {
	t.Parallel()
	a, b := newReplicaSite(t), newReplicaSite(t)
	a.start(declare(t, true, b)).withLock()
	b.start(declare(t, true, a)).withLock()
	settle := func() {
		for _, s := range []*replicaSite{a, b, a, b} {
			s.await(upToDate)
		}
	}
	shared, doomed := a.must("PUT", "/bucket/k", "shared"), a.must("PUT", "/bucket/doomed", "x")
	a.replicate(replicationRule("", ""))
	b.replicate(replicationRule("", ""))
	settle()
	a.offline.Store(true)
	b.offline.Store(true)
	b.must("PUT", "/bucket/k", "earlier")
	b.must("DELETE", "/bucket/k", "")
	a.must("PUT", "/bucket/k", "later")
	a.must("PUT", "/bucket/k?tagging&versionId="+shared, taggingOf("earlier"))
	b.must("PUT", "/bucket/k?tagging&versionId="+shared, taggingOf("later"))
	b.must("DELETE", "/bucket/doomed?versionId="+doomed, "")
	a.offline.Store(false)
	b.offline.Store(false)
	settle()
	a.listsAs(b)
	a.has("k", "later", "COMPLETED")
	b.has("k", "later", "REPLICA")
	b.verify(4)
	if tags := a.call("GET", "/bucket/k?tagging&versionId="+shared, "").body; !strings.Contains(tags, "later") {
		t.Error(tags)
	}
	if toA, toB := a.contents.Load(), b.contents.Load(); toA != 1 || toB != 3 {
		t.Errorf("%d and %d objects were sent", toA, toB)
	}
}

const noMarkers = "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>"

func TestReplicationRules(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil).withLock()
	a := newReplicaSite(t).start(declare(t, false, b)).withLock()
	a.must("PUT", "/bucket/new/before", "x")
	a.replicate(
		replicationRule("", "<Priority>1</Priority><Filter><Prefix>new/</Prefix></Filter><ExistingObjectReplication><Status>Disabled</Status></ExistingObjectReplication>"+noMarkers),
		strings.Replace(replicationRule("", "<Priority>2</Priority><Filter><Tag><Key>a</Key><Value>cold</Value></Tag></Filter>"+noMarkers),
			"</Bucket>", "</Bucket><StorageClass>STANDARD_IA</StorageClass>", 1))
	for _, key := range []string{"new/after", "other", "tagged"} {
		a.must("PUT", "/bucket/"+key, "x")
	}
	a.must("PUT", "/bucket/new/cold", "x", "X-Amz-Tagging", "a=cold")
	a.must("PUT", "/bucket/tagged?tagging", taggingOf("cold"))
	a.must("DELETE", "/bucket/new/after", "")
	const customer, key = "X-Amz-Server-Side-Encryption-Customer-", "0123456789abcdef0123456789abcdef"
	a.must("PUT", "/bucket/new/secret", "x", customer+"Algorithm", "AES256", customer+"Key", base64.StdEncoding.EncodeToString([]byte(key)), customer+"Key-Md5", md5Base64(key))
	a.await(upToDate)
	a.verify(4, "missing new/secret encrypted with a customer's key, which the gateways do not have")
	a.has("other", "x", "")
	b.has("new/after", "x", "REPLICA")
	if class := b.call("HEAD", "/bucket/new/cold", "").header.Get("X-Amz-Storage-Class"); class != "STANDARD_IA" || b.contents.Load() != 3 {
		t.Errorf("class %q, %d objects sent", class, b.contents.Load())
	}
}

func TestReplicationDocuments(t *testing.T) {
	b := newReplicaSite(t).start(nil)
	a := newReplicaSite(t).start(declare(t, false, b, b))
	rejected := func(doc, says string) {
		t.Helper()
		if got := a.call("PUT", "/bucket?replication", doc); got.status < 400 || !strings.Contains(got.body, says) {
			t.Errorf("%s: %d %s, want %q", doc, got.status, got.body, says)
		}
	}
	good := replicationDoc(replicationRule("t0", ""))
	rejected(good, "Versioning must be")
	a.withLock()
	rejected(good, "t0/bucket cannot be used: the destination bucket must have versioning")
	b.withLock()
	for says, edit := range map[string][2]string{
		"Declared are: t0, t1": {":t0:", "::"}, "NoSuchBucket": {"::bucket", "::nothing"}, "Want the destination as": {"arn:aws:s3:t0::", "s3://"},
		"want Enabled or Disabled": {"Enabled", "on"}, "Colour is unknown": {"<Status>", "<Colour/><Status>"},
		"whole numbers": {"<Status>", "<Priority>x</Priority><Status>"}, "must say whether DeleteMarkerReplication": {"<Status>", "<Filter/><Status>"},
		"delete-versions":     {"<Status>", "<DeleteReplication><Status>Enabled</Status></DeleteReplication><Status>"},
		"ReplicationTime":     {"</Bucket>", "</Bucket><ReplicationTime><Status>Enabled</Status></ReplicationTime>"},
		"InvalidStorageClass": {"</Bucket>", "</Bucket><StorageClass>COLD</StorageClass>"},
		"must be unique":      {"<Rule>", replicationRule("t0", "<ID>x</ID>") + "<Rule><ID>x</ID>"},
		"longer than 1024":    {"<Status>", "<Prefix>" + strings.Repeat("p", 1025) + "</Prefix><Status>"},
		"into an And":         {"<Status>", "<Filter><Prefix>p</Prefix><Tag><Key>a</Key><Value>b</Value></Tag></Filter>" + noMarkers + "<Status>"},
		"64 KiB":              {"<Rule>", strings.Repeat(replicationRule("t0", "<Prefix>"+strings.Repeat("p", 600)+"</Prefix>"), 99) + "<Rule>"},
		"101 rules":           {"<Rule>", strings.Repeat(replicationRule("t0", ""), 100) + "<Rule>"},
	} {
		rejected(strings.Replace(good, edit[0], edit[1], 1), says)
	}
	a.call("GET", "/bucket?replication", "").want(t, 404, "ReplicationConfigurationNotFoundError")

	const whole = "<Role>arn:aws:iam::111:role/t1</Role><Rule><ID>a&lt;b</ID><Priority>0</Priority><Filter><And><Prefix></Prefix><Tag><Key>a</Key><Value>b</Value></Tag></And></Filter>" +
		"<Status>Enabled</Status><SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Enabled</Status></SseKmsEncryptedObjects></SourceSelectionCriteria>" +
		"<Destination><Bucket>arn:aws:s3:::bucket</Bucket><Account>111</Account><AccessControlTranslation><Owner>Destination</Owner></AccessControlTranslation>" +
		"<EncryptionConfiguration><ReplicaKmsKeyID>k</ReplicaKmsKeyID></EncryptionConfiguration><Metrics><Status>Enabled</Status></Metrics></Destination>" +
		noMarkers + "</Rule></ReplicationConfiguration>"
	a.must("PUT", "/bucket?replication", "\ufeff<ReplicationConfiguration>\r\n"+whole)
	if got := a.call("GET", "/bucket?replication", "").body; !strings.HasSuffix(got, whole) || a.await("sending 0 0")[0].Destination != "t1/bucket" {
		t.Error(got)
	}
}

func TestReplicationPermissions(t *testing.T) {
	who := cast(t)
	who["AKIDSENDER"] = &iam.Identity{Kind: iam.User, Account: homeAccount, Name: "sender", ARN: "arn:aws:iam::111:user/sender", Policies: identityPolicy(t,
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"},
		{"Effect":"Deny","Action":["s3:PutObject","s3:DeleteObject*","s3:PutObjectLegalHold"],"Resource":"*"}]}`)}
	g := startReal(t, "bucket", func(o *Options) { o.Credentials, o.Replication = known{who}, someTarget(t) })
	as := func(key, method, target, body string) answer {
		return g.do(t, testCall{method: method, target: target, body: body, key: key, secret: testSecret})
	}
	g.version(t, "Enabled")
	id := as(testKey, "PUT", "/bucket/k", "x").header.Get("X-Amz-Version-Id")
	for _, action := range []string{"put", "complete", "marker", "delete", "update&hold-at=1"} {
		as("AKIDSENDER", "POST", "/bucket/k?x-ashlar-replica="+action+"&id="+id, "").want(t, 403, "AccessDenied")
	}
	as("AKIDSENDER", "POST", "/bucket/k?x-ashlar-replica=update&tags-at=1&id="+id, "").want(t, 204, "")

	// A target has the operator's keys, so other accounts must be named.
	doc := replicationDoc(replicationRule("t0", ""))
	as("AKIDOTHER", "PUT", "/theirs", "").want(t, 200, "")
	as("AKIDOTHER", "PUT", "/theirs?versioning", documents["PutBucketVersioning"]).want(t, 200, "")
	as("AKIDOTHER", "PUT", "/theirs?replication", doc).want(t, 400, "InvalidRequest")
	g.server.remotes["t0"].Accounts = []string{otherAccount.ID}
	as("AKIDOTHER", "PUT", "/theirs?replication", doc).want(t, 200, "")
	as("AKIDOTHER", "PUT", "/theirs?versioning", "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>").want(t, 409, "InvalidBucketState")
}

// MinIO responds so in buckets with versioning.
func TestTargetKeepsNoVersionsOfFolders(t *testing.T) {
	t.Parallel()
	b := newReplicaSite(t).start(nil)
	b.foreign = true
	a := newReplicaSite(t).start(declare(t, true, b)).withLock()
	first := a.must("PUT", "/bucket/folder/", "")
	a.must("PUT", "/bucket/folder/", "")
	a.must("DELETE", "/bucket/never", "")
	a.replicate(replicationRule("", ""))
	a.await(upToDate)
	a.verify(3)
	a.must("DELETE", "/bucket/folder/?versionId="+first, "")
	a.await(upToDate)
	a.verify(2)
	a.must("PUT", "/bucket/content", "x")
	a.await("failing 1 1")
	a.must("PUT", "/bucket/folder/", "xy")
	awaitTrue(t, "the advice fits the key", func() bool { return strings.Contains(fmt.Sprint(a.await("failing 2 3")), "rename the object") })
}

// Of two writes that did not see each other, one is reported, at the site whose write prevails.
func TestTwoWayReplicationReportsConflicts(t *testing.T) {
	t.Parallel()
	east, west := newReplicaSite(t), newReplicaSite(t)
	east.start(declare(t, false, west)).version(t, "Enabled")
	west.start(declare(t, false, east)).version(t, "Enabled")
	var ids []string
	for _, s := range []*replicaSite{east, west} {
		s.must("PUT", "/bucket?replication", replicationDoc(replicationRule("t0", "")))
	}
	ids = append(ids, east.must("PUT", "/bucket/lock", "east", "If-None-Match", "*"), west.must("PUT", "/bucket/lock", "west"))
	east.must("PUT", "/bucket/calm", "one")
	for _, s := range []*replicaSite{east, west} {
		s.work(s.server.replicator)
	}
	east.await(upToDate)
	west.must("PUT", "/bucket/calm", "two")
	west.await(upToDate)

	var found []*replication.Conflict
	for _, s := range []*replicaSite{east, west} {
		sites := sitesync.New(sitesync.Config{Store: s.server.store})
		err := sites.Conflicts(t.Context(), func(line replication.SiteLine) error {
			if c := line.Conflict; c != nil {
				found = append(found, c)
				return sites.Resolve(t.Context(), c.ID, true)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(ids)
	if len(found) != 1 || found[0].Key != "lock" || !found[0].Conditional || found[0].Other.ID != ids[0] || found[0].Current.ID != ids[1] {
		t.Fatalf("%+v", found)
	}
	west.await(upToDate)
	east.await(upToDate)
	if got, want := east.call("GET", "/bucket/lock", "").body, east.call("GET", "/bucket/lock?versionId="+ids[0], "").body; got != want {
		t.Errorf("after the choice the key is %q, want %q", got, want)
	}
}
