package s3gw

import (
	"testing"

	"ashlar/placement/topology"
)

func startWithClass(t *testing.T) *gateway {
	m := &topology.Map{}
	m.SetTable(1, topology.Table{Class: "COLD"})
	return startReal(t, "bucket", func(o *Options) { o.Maps = func() *topology.Map { return m } })
}

func TestWritesNameTheOperatorsClass(t *testing.T) {
	t.Parallel()
	g := startWithClass(t)
	check := func(header fields, want string) {
		t.Helper()
		g.ask(t, "PUT", "/bucket/put", "x", header, 200)
		copied := fields{"X-Amz-Copy-Source": "bucket/put"}
		for name, value := range header {
			copied[name] = value
		}
		g.ask(t, "PUT", "/bucket/copy", "", copied, 200)
		for _, key := range []string{"put", "copy"} {
			if got := g.ask(t, "HEAD", "/bucket/"+key, "", nil, 200).header.Get("X-Amz-Storage-Class"); got != want {
				t.Errorf("%s with %v has class %q, want %q", key, header, got, want)
			}
		}
		id, _ := g.newUpload(t, "/bucket/parts", header)
		g.ask(t, "GET", "/bucket/parts?uploadId="+id, "", nil, 200, "<StorageClass>"+storageClass(want)+"<")
	}
	check(nil, "")
	check(fields{"X-Amz-Storage-Class": "COLD"}, "COLD")
	g.ask(t, "PUT", "/bucket/put", "x", fields{"X-Amz-Storage-Class": "WARM"}, 400, "InvalidStorageClass")
	if err := g.server.backendFor(nil, nil).PutSetting(t.Context(), "bucket", "storage-class", []byte("COLD")); err != nil {
		t.Fatal(err)
	}
	check(nil, "COLD")
	check(fields{"X-Amz-Storage-Class": "STANDARD"}, "")
	check(fields{"X-Amz-Storage-Class": "STANDARD_IA"}, "STANDARD_IA")
}

func TestTransitionRules(t *testing.T) {
	t.Parallel()
	g := startWithClass(t)
	put := func(actions string) answer {
		return g.do(t, testCall{method: "PUT", target: "/bucket?lifecycle",
			body: "<LifecycleConfiguration><Rule><ID>r</ID><Filter/><Status>Enabled</Status>" + actions + "</Rule></LifecycleConfiguration>"})
	}
	to := func(class, when string) string {
		return "<Transition>" + when + "<StorageClass>" + class + "</StorageClass></Transition>"
	}
	old := func(when string) string {
		return "<NoncurrentVersionTransition>" + when + "<StorageClass>COLD</StorageClass></NoncurrentVersionTransition>"
	}
	const day, date = "<Days>1</Days>", "<Date>2300-01-01T00:00:00.000Z</Date>"
	for _, actions := range []string{
		to("STANDARD", "<Days>0</Days>") + to("COLD", day),
		to("COLD", date) + old("<NoncurrentDays>2147483647</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions>"),
		"<Expiration><Days>2</Days></Expiration>" + to("COLD", day),
	} {
		put(actions).want(t, 200, "")
		g.ask(t, "GET", "/bucket?lifecycle", "", nil, 200, "</Status>"+actions+"</Rule>")
	}
	put(to("GLACIER", day)).want(t, 501, "NotImplemented")
	for actions, code := range map[string]string{
		to("COLD", ""):                                 "MalformedXML",
		to("COLD", day+date):                           "MalformedXML",
		old(day):                                       "MalformedXML",
		old(date):                                      "MalformedXML",
		to("COLD", "<Days>-1</Days>"):                  "InvalidArgument",
		to("COLD", day) + to("STANDARD", day):          "InvalidArgument",
		to("COLD", day) + to("STANDARD", date):         "InvalidRequest",
		to("COLD", day) + to("COLD", "<Days>2</Days>"): "InvalidRequest",
		"<Expiration>" + day + "</Expiration>" + to("COLD", day): "InvalidArgument",
	} {
		put(actions).want(t, 400, code)
	}
}
