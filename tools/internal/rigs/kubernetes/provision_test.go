//go:build integration

package kubernetes

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"ashlar/tools/internal/provision"
)

// podValues give the pods the files and the variable that parserSays provides.
const podValues = `{auth: {existingSecret: a}, mountSecrets: [app], extraEnv: [{name: APP, value: a-long-value}], extraVolumeMounts: [
  {name: a, mountPath: /secrets/extra/}, {name: a, mountPath: /secrets/one, subPath: one}, {name: a, mountPath: /provision/near}]}`

// parserSays loads a provision file as a pod with podValues would.
func parserSays(t *testing.T, root, text string) error {
	for _, path := range []string{"secrets/app/secret", "secrets/extra/secret", "secrets/one", "provision/near/secret", "elsewhere/secret"} {
		write(t, root+"/"+path, "a-long-value")
	}
	path := write(t, root+"/provision/provision.yaml", strings.NewReplacer(" /secrets/", " "+root+"/secrets/", "/elsewhere/", root+"/elsewhere/").Replace(text))
	_, err := provision.Load(path, func(name string) string { return map[string]string{"APP": "a-long-value"}[name] })
	return err
}

// templatesSay returns the chart's messages about each file. It needs only one run of Helm,
// because its copy of the templates prints them in place of failing.
func templatesSay(t *testing.T, files []string) []string {
	dir := t.TempDir()
	write(t, dir+"/Chart.yaml", read(t, chart+"/Chart.yaml"))
	for _, name := range []string{"/templates/_provision.tpl", "/templates/_provision-buckets.tpl"} {
		write(t, dir+name, strings.ReplaceAll(read(t, chart+name), "{{ fail ", "{{ print "))
	}
	write(t, dir+"/values.yaml", fmt.Sprintf("pod: %s\nfiles:\n- %s", podValues, strings.Join(files, "\n- ")))
	write(t, dir+"/templates/all.yaml", `{{ $all := list }}
{{ range .Values.files }}{{ $all = append $all (include "ashlar.provision" (dict "Values" (set $.Values.pod "provision" .))) }}{{ end }}
said: {{ toJson $all }}`)
	_, list, _ := strings.Cut(run(t, "helm", "template", dir), "said: ")
	var said []string
	check(t, json.Unmarshal([]byte(list), &said))
	return said
}

func TestHelmAgreesWithProvision(t *testing.T) {
	needHelm(t)
	const policy = `{Version: "2012-10-17", Statement: [{Effect: Allow, Action: "s3:GetObject", Resource: "*"}]}`
	const queue, toCopy = `target: "arn:ashlar:sqs::dev:webhook"`, `destination: "arn:aws:s3:::copy"`
	long := func(n int) string { return strings.Repeat("a", n) }
	var files []string
	valid := map[string]bool{}
	for _, table := range []struct {
		form      string
		good, bad []string
	}{
		{"{buckets: {%s: {}}}",
			[]string{"a.b-c", `"123"`, "1.2.3.256", long(63)},
			[]string{"My_Photos", "ab", "a..b", "a-.b", "abc-", "xn--abc", "abc-s3alias", "10.0.0.1", long(64)}},
		{"{buckets: {photos: {%s}}}",
			[]string{`policy: public-read`, `policy: {}`, `policy: ""`, `policy: "{}"`, `object-lock: "Yes", retention: {}`, `object-lock: false, versioning: false, replication: []`,
				`object-lock: true, retention: {mode: governance, days: "36500"}`, `encryption: {block-sse-c: true}`, `encryption: {algorithm: "AWS:KMS", key: 1}`,
				`quota: {objects: 0}`, `tags: {année: 2026, "a b": "", c: false}`, `tags: {}, cors: [], website: {}, logging: {}, lifecycle: [], notifications: []`},
			[]string{`policy: public`, `policy: download`, `policy: true`, `policy: "{"`, `policy: {Version: "2012-10-17"}`, `policy: public-read, policy-file: /elsewhere/secret`,
				`policy-file: /secrets/other/policy`, `retention: {}`, `object-lock: true, versioning: false`, `versioning: "off", replication: {` + toCopy + `}`,
				`object-lock: true, retention: {mode: governance}`, `object-lock: true, retention: {mode: governance, days: 1, years: 1}`,
				`object-lock: true, retention: {mode: governance, years: 101}`, `encryption: {}`, `encryption: {bucket-key: false}`, `encryption: {algorithm: AES256, key: a}`,
				`quota: {objects: -1}`, `class: ""`, `tags: {"AWS:a": b}`, `tags: {a: "b,c"}`, `tags: {"": a}`, `tags: {a: ` + long(257) + `}`, `logging: {bucket: logs, prefix: ` + long(801) + `}`}},
		{"{buckets: {photos: {cors: [{%s}]}}}",
			[]string{`origins: "*", methods: GET`, `origins: ["https://*.a", "*"], methods: [PUT, HEAD], headers: ["x-*", "*"], expose: ETag`},
			[]string{``, `origins: [], methods: GET`, `origins: a, methods: get`, `origins: "*.*", methods: GET`, `origins: a, methods: GET, expose: "*"`, `origins: a, methods: GET, headers: "a, b"`}},
		{"{buckets: {photos: {website: {%s}}}}",
			[]string{`index: a, redirects: []`, `redirect-all: {host: "[::1]:80", protocol: ""}, redirects: []`, `index: a, redirects: [{if-status: 404, prefix: ""}, {status: 301}]`},
			[]string{`error: a`, `index: a/b`, `index: a, error: ""`, `index: a, redirect-all: {host: a}`, `redirect-all: {}`, `redirect-all: {host: "https://a"}`,
				`redirect-all: {host: a, protocol: ftp}`, `index: a, redirects: {if-prefix: a}`, `index: a, redirects: {key: a, prefix: b}`,
				`index: a, redirects: {status: 300}`, `index: a, redirects: {if-status: 200, key: a}`}},
		{"{buckets: {photos: {lifecycle: [{%s}]}}}",
			[]string{`prefix: 0, expire-days: 7`, `prefix: "", tags: {}, abort-uploads-days: 1`, `expire-days: 1, expire-delete-markers: false`, `expire-days: 1, expire-date: never`,
				`keep-noncurrent: 100`, `expire-date: "2135-01-31T01:00:00+01:00"`, `expire-date: "2135-01-31 00:00:00Z"`, `expire-days: 1, larger-than: 900KiB, smaller-than: 1MiB`,
				`expire-days: 1, larger-than: 0, smaller-than: 10000000`, `expire-days: 10, transitions: [{class: COLD, days: 0}, {class: COLD, days: 20, noncurrent: true}]`},
			[]string{``, `prefix: "", expire-days: 7`, `tags: {}, keep-noncurrent: 1`, `prefix: a`, `expire-days: 1, expire-date: "2135-01-31"`, `expire-days: 1, expire-delete-markers: true`,
				`expire-date: "2135-02-30"`, `expire-date: "2135-01-31T12:00:00Z"`, `keep-noncurrent: 101`, `tags: {a: b}, expire-delete-markers: true`, `tags: {a: "?"}, expire-days: 1`,
				`larger-than: 0, abort-uploads-days: 1`, `expire-days: 1, smaller-than: 0`, `expire-days: 1, larger-than: 2MiB, smaller-than: 1MiB`, `expire-days: 1}, {id: rule-1, expire-days: 2`,
				`transitions: {class: COLD}`, `transitions: {class: COLD, days: -1}`, `expire-days: 5, transitions: {class: COLD, days: 5}`,
				`expire-days: 5, transitions: {class: COLD, date: "2135-01-31"}`, `transitions: [{class: COLD, days: 1}, {class: COLD, days: 2}]`}},
		{"{buckets: {photos: {notifications: [{%s}]}}}",
			[]string{queue + `, events: ["s3:ObjectCreated:*", "s3:ObjectAcl:Put"]`, `target: "arn:minio:sqs::a:webhook", events: ["s3:ObjectRemoved:*", "s3:ObjectAccessed:*"]`},
			[]string{queue + `, events: put`, queue + `, events: []`, queue + `, events: "s3:ObjectCreate:*"`, `target: dev, events: "s3:ObjectCreated:*"`}},
		{"{buckets: {photos: {replication: [{%s}]}}}",
			[]string{toCopy + `, role: a, priority: 0}, {` + toCopy + `, priority: 1, tags: {a: b}, delete-markers: false`},
			[]string{`destination: copy`, toCopy + `, role: a}, {` + toCopy + `, role: b`, toCopy + `, priority: 0}, {` + toCopy + `, priority: 0`, toCopy + `, tags: {a: b}, delete-markers: true`}},
		{"{policies: {%s}}",
			[]string{`a: {remove: true}`, `a: {path: /, document: ` + policy + `}`, `a: {document: '{"Statement": {"Effect": "Deny", "NotAction": "s3:*", "Resource": "*"}}'}`},
			[]string{`a: {}`, `a: {document: {}}`, `a: {document: readonly}`, `a: {document: ` + policy + `, document-file: /elsewhere/secret}`,
				`a: {document: {Statement: [{Effect: Permit, Action: "s3:*", Resource: "*"}]}}`, `a: {document: {Statement: {Effect: Allow, Resource: "*"}}}`}},
		{"{groups: {%s}}",
			[]string{long(128) + `: {}`, `a: {path: /a/b/, inline-policies: {provision-buckets: ` + policy + `, b: {}}}`},
			[]string{`"a b": {}`, `a: {}, A: {}`, `a: {path: team}`, `a: {path: //}`, `a: {buckets: {My_Photos: read}}`, `a: {inline-policies: {"a b": {}}}`,
				`a: {inline-policies: {a: readonly}}`, `a: {buckets: {}, inline-policies: {provision-buckets: {}}}`}},
		{"{users: {%s}}",
			[]string{`a: null`, `a: {remove: true, keys: {secret-file: /secrets/gone/secret}}`, `a: {keys: {id: key, remove: true}}, b: {keys: {id: key}}`},
			[]string{long(65) + `: {}`, `a: {keys: {id: key}}, b: {keys: {id: key}}`}},
		{"{users: {app: {keys: [{%s}]}}}",
			[]string{`id: 0`, `id: 12345678, secret-file: /secrets/app/secret`, `id-env: APP, secret-env: APP`, `id-file: /secrets/one, secret-file: /secrets/extra/secret`,
				`id: key, secret-file: near/secret`, `id: key, secret-file: ../secrets/app/secret`, `id: key, secret-file: /elsewhere/secret`, `id: key, remove: true, secret-env: GONE`},
			[]string{`secret-file: /secrets/app/secret`, `id: ""`, `id: key, id-env: APP`, `id: key, secret-file: /secrets/other/secret`, `id: key, secret-file: /secrets/app`,
				`id: key, secret-file: /secrets/application/secret`, `id: key, secret-file: secret`, `id: key, secret-file: ""`, `id: key, secret-env: $APP`, `id-env: OTHER`,
				`id: key, secret-env: APP, secret-file: /secrets/one`, `id: ab, secret-env: APP`, `id: ASIA1, secret-env: APP`, `id: key}, {id: key, remove: true`, `id: key, policy: readonly`}},
	} {
		for i, part := range append(table.good, table.bad...) {
			file := fmt.Sprintf(table.form, part)
			files, valid[file] = append(files, file), i < len(table.good)
		}
	}
	root := t.TempDir()
	for i, said := range templatesSay(t, files) {
		if err := parserSays(t, root, files[i]); (err == nil) != valid[files[i]] || (said == "") != valid[files[i]] {
			t.Errorf("%.200s\nthe parser says %v\nHelm says %q", files[i], err, said)
		}
	}
}

func TestChartChecksProvision(t *testing.T) {
	needHelm(t)
	everything := read(t, repository+"/tools/internal/provision/testdata/everything.yaml")
	const key = "provision: {users: {app: {keys: [{id: key, secret-file: /secrets/app/secret}]}}}\n"
	for values, want := range map[string]string{
		"extraEnv: [{name: ANN}, {name: APP}]\nprovision:\n  " + strings.ReplaceAll(everything, "\n", "\n  "): "",
		key: "mountSecrets",
		key + `podAnnotations: {vault.hashicorp.com/agent-inject: "true"}`: "",
		"image: {tag: 20261229213000001}":                                  "quotes",
	} {
		_, err := try(values, "helm", "template", chart, "--set=auth.existingSecret=a", "--values=-")
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.100s: %v; want %q", values, err, want)
		}
	}
}
