package provision

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

var updateSchema = flag.Bool("update-schema", false, "write the file's keys into the Helm chart's schema")

const chartSchema = "../../package/chart/values.schema.json"

type schema = map[string]any

// definitions derives a JSON schema from the types that the decoder fills, with one definition for each struct.
type definitions map[string]schema

func anyOf(choices ...schema) schema { return schema{"anyOf": choices} }

// words accepts any case, as the decoder does. The enum is for Helm's message, and for editors.
func words(all ...string) schema {
	var pattern strings.Builder
	for _, r := range strings.Join(all, "|") {
		if unicode.IsLetter(r) {
			fmt.Fprintf(&pattern, "[%c%c]", unicode.ToUpper(r), unicode.ToLower(r))
		} else {
			pattern.WriteRune(r)
		}
	}
	return anyOf(schema{"enum": all}, schema{"type": "string", "pattern": "^(" + pattern.String() + ")$"})
}

// listOf accepts a single value for a list of one.
func listOf(item schema) schema {
	return schema{"if": schema{"type": "array"}, "then": schema{"items": item}, "else": item}
}

func (d definitions) define(name string, s schema) schema {
	d["provision."+name] = s
	return schema{"$ref": "#/definitions/provision." + name}
}

func (d definitions) of(t reflect.Type, key string) schema {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	numberOrText := []string{"integer", "string"}
	switch t {
	case reflect.TypeFor[size]():
		return d.define("size", schema{"type": numberOrText, "minimum": 0, "pattern": `^ *\+?[0-9.][0-9._eE+]* *([KMGT]i?B?|B)?$`})
	case reflect.TypeFor[positive]():
		return d.define("positive", schema{"type": numberOrText, "minimum": 1, "maximum": 1<<31 - 1, "pattern": `^\+?0*[1-9][0-9]*$`})
	case reflect.TypeFor[timestamp]():
		return d.define("timestamp", schema{"type": "string", "pattern": `^(never|[0-9]{4}-[0-9]{2}-[0-9]{2}([T ].+)?)$`})
	case reflect.TypeFor[document]():
		return schema{"type": []string{"object", "string"}}
	case reflect.TypeFor[publicBlock]():
		return anyOf(d.of(reflect.TypeFor[bool](), key), listOf(schema{"enum": publicSwitches}))
	case reflect.TypeFor[grants]():
		return schema{"type": "object", "additionalProperties": schema{"enum": accessLevels}}
	}
	if _, own := reflect.New(t).Interface().(scalar); own {
		panic(fmt.Sprintf("%v has its own syntax: describe it above", t))
	}
	switch t.Kind() {
	case reflect.Struct:
		if t.Name() != "" {
			key = t.Name()
		}
		return d.define(key, d.table(t))
	case reflect.Map:
		return schema{"type": []string{"object", "null"}, "additionalProperties": d.of(t.Elem(), key)}
	case reflect.Slice:
		return listOf(d.of(t.Elem(), key))
	case reflect.String:
		return d.define("text", schema{"type": []string{"string", "number", "boolean"}})
	case reflect.Bool:
		return d.define("boolean", anyOf(schema{"type": "boolean"}, words(slices.Sorted(maps.Keys(booleans))...)))
	}
	return d.define("integer", schema{"type": numberOrText, "pattern": "^[-+]?[0-9_]+$"})
}

func (d definitions) table(t reflect.Type) schema {
	properties, required := schema{}, []string{}
	for key, f := range sorted(fieldsOf(t)) {
		if choices := strings.Fields(f.Tag.Get("one-of")); len(choices) > 0 {
			properties[key] = words(choices...)
		} else {
			properties[key] = d.of(f.Type, key)
		}
		if f.Tag.Get("required") != "" {
			required = append(required, key)
		}
	}
	table := schema{"type": []string{"object", "null"}, "additionalProperties": false, "properties": properties}
	if len(required) > 0 { // an empty table removes a setting
		table["if"], table["then"] = schema{"minProperties": 1}, schema{"required": required}
	}
	return table
}

// The definitions that begin with "provision." end the chart's schema, one on each line.
func TestChartSchemaIsCurrent(t *testing.T) {
	all := definitions{}
	all.of(reflect.TypeFor[File](), "")
	var lines []string
	for name, definition := range sorted(all) {
		lines = append(lines, fmt.Sprintf("    %q: %s", name, compactJSON(definition)))
	}
	old, err := os.ReadFile(chartSchema)
	if err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`(?s)\n    "provision\..*`).ReplaceAllLiteralString(string(old), "\n"+strings.Join(lines, ",\n")+"\n  }\n}\n")
	if *updateSchema {
		if err := os.WriteFile(chartSchema, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if want != string(old) {
		t.Error("the chart's schema is outdated: run this test with -update-schema")
	}
}

func TestChartSchemaAgreesWithLoad(t *testing.T) {
	compiled, err := jsonschema.NewCompiler().Compile(chartSchema + "#/definitions/provision.File")
	if err != nil {
		t.Fatal(err)
	}
	everything, err := os.ReadFile("testdata/everything.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for text, valid := range map[string]bool{
		string(everything): true,
		`buckets: {photos: {object-lock: "Yes", retention: {}, quota: {bytes: 1.5 TiB, objects: "1_000"}, block-public-access: BlockPublicAcls}}`: true,
		`bucket: {photos: {}}`:                                              false,
		`buckets: {photos: {versoning: true}}`:                              false,
		`buckets: {photos: {versioning: enabled}}`:                          false,
		`buckets: {photos: {versioning: }}`:                                 false,
		`buckets: {photos: {ack: some}}`:                                    false,
		`buckets: {photos: {quota: {bytes: 10gb}}}`:                         false,
		`buckets: {photos: {lifecycle: [{expire-days: 0}]}}`:                false,
		`buckets: {photos: {lifecycle: {expire-date: tomorrow}}}`:           false,
		`buckets: {photos: {cors: [{origins: "*"}]}}`:                       false,
		`buckets: {photos: {website: {redirects: [{hosts: example.org}]}}}`: false,
		`users: {app: {buckets: {photos: write}}}`:                          false,
		`users: {app: {keys: [{id: app, secret: a-long-secret}]}}`:          false,
		`groups: {staff: {keys: []}}`:                                       false,
	} {
		path := filepath.Join(t.TempDir(), "store.yaml")
		var tree any
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil || yaml.Unmarshal([]byte(text), &tree) != nil {
			t.Fatal(text, err)
		}
		_, loaded := Load(path, func(string) string { return "a-long-value" })
		if err := json.Unmarshal([]byte(compactJSON(tree)), &tree); err != nil { // as Helm does
			t.Fatal(err)
		}
		if err := compiled.Validate(tree); (err == nil) != valid || (loaded == nil) != valid {
			t.Errorf("%.80s\nthe schema says %v\nLoad says %v", text, err, loaded)
		}
	}
}
