package provision

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"ashlar/s3gw/textfile"
)

const (
	sampleYAML = `# café
buckets:
  my.photos:
    tags: {team: café}
    quota: {objects: 1000}
    lifecycle:
      - transitions: [{class: COLD, days: 0}]
      - expire-date: 2135-01-31
        tags: {a: b}
`
	sampleTOML = `# café
[buckets."my.photos"]
tags.team = "café"
quota = {objects = 1_000}

[[buckets."my.photos".lifecycle]]
transitions = [{class = "COLD", days = 0}]

[[buckets."my.photos".lifecycle]]
expire-date = 2135-01-31
[buckets."my.photos".lifecycle.tags]
a = "b"
`
)

func TestFilesAsEditorsSaveThem(t *testing.T) {
	const sample = `{"buckets":{"my.photos":{"lifecycle":[{"id":"rule-1","transitions":[{"class":"COLD","days":0}]},` +
		`{"expire-date":"2135-01-31T00:00:00Z","id":"rule-2","tags":{"a":"b"}}],"quota":{"objects":1000},"tags":{"team":"café"}}}}`
	for text, want := range map[string]string{sampleYAML: sample, sampleTOML: sample, everything(t): show(load(t, everything(t)))} {
		windows := strings.ReplaceAll(text, "\n", "\r\n")
		wide := func(order binary.ByteOrder) string {
			b, err := binary.Append(nil, order, utf16.Encode([]rune("\uFEFF"+windows)))
			must(t, err)
			return string(b)
		}
		for name, variant := range map[string]string{"LF": text, "CRLF": windows, "BOM": "\uFEFF" + windows,
			"UTF-16LE": wide(binary.LittleEndian), "UTF-16BE": wide(binary.BigEndian), "no final newline": strings.TrimSpace(windows)} {
			if got := show(load(t, variant)); got != want {
				t.Errorf("%s: %s, want %s", name, got, want)
			}
		}
	}
}

func TestMistakesNameTheirLine(t *testing.T) {
	const bucket, key = "buckets:\n photos:\n  ", "users:\n ann:\n  keys:\n  - id: ann\n    "
	laughs := "policies: {p: {document: {a0: &a0 '" + strings.Repeat("x", 1000) + "'"
	for i := range 20 {
		laughs += fmt.Sprintf(", a%d: &a%[1]d [*a%d, *a%[2]d]", i+1, i)
	}
	for _, c := range [][2]string{
		{bucket + "versoning: true", `line 3: unknown key "versoning" in photos: did you mean versioning?`},
		{"[buckets.photos]\r\nlifecycle = [\r\n {expire_days = 1}]", `line 3: unknown key "expire_days" in lifecycle: did you mean expire-days?`},
		{"\n[bucket.photos]", `line 2: unknown key "bucket"`},
		{"[users.a]\n[users.b]\n[users.a]", `line 3: "a" is also on line 1`},
		{"[users.a]\npath = “/”\n", "line 2: “ is a typographic quote"},
		{"[users.a]\npath = hunter22\n", "line 2: the value: a string needs quotes"},
		{bucket + "ack: all\n  ack: fast", `line 4: "ack" is also on line 3`},
		{bucket + "ack: some", "line 3: ack: want all or quorum or fast"},
		{bucket + "remove: true", "never deletes a bucket"},
		{bucket + "tags:", "line 3: tags has no value"},
		{bucket + "tags: {a: caf\xe9}", "line 3: a character is not in UTF-8"},
		{bucket + "encryption: {}", "line 3: encryption: name an algorithm"},
		{bucket + "lifecycle:\n  - expire-days: 1\n    prefix:", "line 5: prefix has no value"},
		{bucket + "lifecycle:\n  - expire-days: 1\n    prefix: \"\"", "line 5: prefix is empty, so it selects all objects"},
		{bucket + "lifecycle: {tags: {}, expire-noncurrent-days: 1}", "line 3: tags is empty"},
		{bucket + "lifecycle: {prefix: “a”, expire-days: 1}", "typographic quote"},
		{bucket + "lifecycle: {expire-days: 0}", "line 3: expire-days: want a whole number"},
		{bucket + "lifecycle: {expire-days: 4294967297}", "line 3: expire-days: want a whole number"},
		{bucket + "lifecycle: {expire-days: 1, expire-date: 2135-01-01}", "line 3: a rule has only one of"},
		{bucket + "lifecycle: {prefix: a}", "line 3: lifecycle: At least one action"},
		{bucket + "retention: {mode: compliance, years: 1}", "line 3: retention needs object-lock"},
		{bucket + "cors: {origins: a}", "line 3: cors: the key methods is missing"},
		{bucket + "policy: {Statment: []}", "line 3: in this policy"},
		{bucket + "policy-file: missing.json", "line 3: policy-file: open"},
		{"buckets:\n \"a\\eb\":", `line 2: "a\x1bb" is not a bucket name`},
		{"buckets:\n\tphotos:", "line 2: YAML does not allow a tab"},
		{"```yaml\nbuckets:\n```", "line 1: this is not YAML"},
		{bucket + "ack:\u00a0all\n  tags: {}", "line 3: U+00A0"},
		{"\r\n", "is empty"},
		{"buckets:\n---\nusers:", "line 2: a second YAML document"},
		{"users:\n Ann:\n ann:", "line 3: user ann differs only in case"},
		{key + "secret: hunter22", "line 5: unknown key \"secret\" in keys: keep secrets out"},
		{key + "secret-env: UNSET", `line 5: secret-env: the variable is empty or not set`},
		{key + "secret-env: UNSEThunter22", "line 5: secret-env"},
		{key + "secret-file: hunter22", "line 5: secret-file: there is no such file"},
		{"users: {ann: {keys: {id: ann, secret:hunter22}}}", "keep secrets out"},
		{"users: {ann: {keys: {id-env: UNSET}}}", `id-env: "UNSET" is empty or not set`},
		{key + "id-env: A", "line 5: id and id-env exclude each other"},
		{key + "disabled: no\n  - {id: ann, remove: true}", "line 6: the access key ann is also on line 4"},
		{"users: &a {<<: *a}", "line 1: the nesting is too deep"},
		{laughs + "}}}", "aliases expand"},
		{strings.Repeat("#", fileBytesMax+1), "at most 4MiB"},
	} {
		_, err := Load(writeFile(t, t.TempDir()+"/file", c[0]), getenv)
		wantError(t, err, c[1])
		if strings.Contains(fmt.Sprint(err), "hunter22") {
			t.Errorf("%v shows a secret", err)
		}
	}
}

func TestManualHasEveryKey(t *testing.T) {
	page, err := textfile.Read("../../../docs/reference/provision-file.md")
	must(t, err)
	var visit func(reflect.Type)
	visit = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			visit(typ.Elem())
		case reflect.Struct:
			for key, f := range fieldsOf(typ) {
				visit(f.Type)
				if !strings.Contains(string(page), "`"+key+"`") {
					t.Errorf("docs/reference/provision-file.md lacks the key %s", key)
				}
			}
		}
	}
	visit(reflect.TypeFor[File]())
}
