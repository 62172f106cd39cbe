package policy

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
)

func TestSyntaxErrorsSayWhereAndWhy(t *testing.T) {
	for doc, want := range map[string]string{
		"{\n  \"Id\": \"ä\",\n}":           "line 2, column 12: a trailing comma before }",
		`{"Statement": [{}, ]}`:            "line 1, column 18: a trailing comma before ]",
		"{\r\n  “Id”: \"a\"}":              "line 2, column 3: a curly quote (“)",
		"{\n\"Id\": \"a”,\n\"b\": 1}":      "line 2, column 9: a curly quote (”)",
		`{"Id”: "a"}`:                      "line 1, column 5: a curly quote (”)",
		"{\n\u00a0\"Id\": 1}":              "line 2, column 1: a no-break space (U+00A0)",
		"\u00a0{}":                         "line 1, column 1: a no-break space",
		"{\u200b}":                         "line 1, column 2: an invisible character (U+200B)",
		"\ufeff{}":                         "line 1, column 1: a byte order mark",
		"{\n\"Id\": \"\xe4\"}":             "line 2, column 8: save the file",
		"{\"Id\": \"“a”\"\n\"b\": 1}":      "line 2, column 1: invalid character '\"'",
		"{\n\"Id\": 1":                     "line 2, column 8: the document ends too early",
		"{\n\"Id\": \"C:\\users\"}":        "line 2, column 10: invalid escape sequence `\\users`",
		"{\n\"Id\": \"\\u\"}":              "line 2, column 8: invalid escape sequence",
		"{\n\"Id\": \"\\u00e4\\x\"}":       "line 2, column 14: invalid escape sequence",
		"{\n\"Id\": \"C:\\\\usr\\local\"}": "line 2, column 15: invalid escape sequence",
		"{}\n}":                            "line 2, column 1: invalid character '}'",
		"{\"Id\": \"a\",\n\"Id\": \"b\"}":  "line 2, column 1: \"Id\" is there twice",
		`{"a/b": 1, "a\/b": 2}`:            `line 1, column 12: "a/b" is there twice`,
		"{}\n{}":                           "line 2, column 1: invalid character '{' after the end",
		"{\n\"Id\": \"a":                   "line 2, column 9: the document ends too early",
		`{"Id":` + strings.Repeat("[", 17): "line 1, column 23: nested too deep",
	} {
		if _, err := Parse([]byte(doc), Identity, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", doc, err, want)
		}
	}
	for doc, column := range map[string]int{``: 1, `{"a" 1}`: 6} {
		_, err := Parse([]byte(doc), Bucket, "b")
		if e, ok := errors.AsType[*SyntaxError](err); !ok || e.Line != 1 || e.Column != column || !strings.Contains(e.Detail(), "line 1") {
			t.Errorf("%q: %#v", doc, err)
		}
	}
}

// Stored policies were accepted by encoding/json, which is less strict than jsontext's defaults.
func TestValuesAreThoseOfEncodingJSON(t *testing.T) {
	for _, doc := range []string{
		`"\ud800"`, `"\udc00\ud800x"`, `"a\ud800\u0041"`, `"\ud800\ud"`, `"\ud83d\ude00"`, `"\u0000\/"`, "\"\uFFFD\"",
		`1e999`, `-0.10`, `123456789012345678901234567890`, ` true `, `false`, `null`, `[[], 1, "a"]`,
		strings.Repeat("[", depthMax) + "1" + strings.Repeat("]", depthMax),
	} {
		var want any
		d := json.NewDecoder(strings.NewReader(doc))
		d.UseNumber()
		rejected := d.Decode(&want) != nil
		if got, err := parseJSON([]byte(doc)); (err != nil) != rejected || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %#v, %v; want %#v", doc, got, err, want)
		}
	}
}

func TestMinIOsForms(t *testing.T) {
	for doc, accepted := range map[string]bool{
		`{"ID":"","Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"*"}}`: true,
		`{"Statement":{"Effect":"Allow","Action":["admin:*","kms:Status"]}}`:              true,
		`{"Statement":{"Effect":"Allow","Action":["admin:*","s3:GetObject"]}}`:            false,
		`{"Statement":{"Effect":"Allow","NotAction":"admin:*"}}`:                          false,
		`{"Statement":{"Effect":"Allow","Action":"*"}}`:                                   false,
	} {
		if _, err := Parse([]byte(doc), Identity, ""); err == nil {
			t.Errorf("Parse accepts %s", doc)
		}
		p, err := ParseMinIO([]byte(doc), Identity, "")
		if (err == nil) != accepted || p.Evaluate(&Request{Action: "s3:GetObject", Resource: "arn:aws:s3:::b/k"}) != None {
			t.Errorf("%s: %v", doc, err)
		}
	}
}
