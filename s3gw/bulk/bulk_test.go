package bulk

import (
	"bytes"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

const golden = "\x03a/b\x03q=1\x01\x0cContent-Type\x01t\x04data"

func TestFormat(t *testing.T) {
	o := Object{Key: "a/b", Query: "q=1", Header: http.Header{"Content-Type": {"t"}}, Data: []byte("data")}
	if body := Append(nil, &o); string(body) != golden {
		t.Errorf("the body is %q", body)
	}
	if got, err := Parse([]byte(golden + strings.ToLower(golden))); err != nil || !reflect.DeepEqual(got, []Object{o, o}) {
		t.Errorf("parsed %v, %v", got, err)
	}
	for n := range len(golden) {
		if _, err := Parse([]byte(golden[:n])); err == nil {
			t.Errorf("the first %d bytes are accepted", n)
		}
	}
}

func TestInvalidBodies(t *testing.T) {
	for want, body := range map[string][]byte{
		"more than 1000 objects": bytes.Repeat([]byte(golden), ObjectsMax+1),
		"more than 100 headers":  Append(nil, &Object{Header: http.Header{"A": make([]string, HeadersMax+1)}}),
		"more than 131072 bytes": Append(nil, &Object{Data: make([]byte, DataBytesMax+1)}),
		`the header "A"`:         Append(nil, &Object{Header: http.Header{"A": {"b\r\nC: d"}}}),
		`the header "A "`:        Append(nil, &Object{Header: http.Header{"A ": {"b"}}}),
		"object 2 is truncated":  []byte(golden + strings.Repeat("\xff", 9) + "\x01"),
	} {
		if _, err := Parse(body); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(golden))
	f.Fuzz(func(t *testing.T, body []byte) {
		objects, _ := Parse(body)
		for _, o := range objects {
			body := Append(nil, &o)
			if again, err := Parse(body); err != nil || !reflect.DeepEqual(again, []Object{o}) || len(body) > o.Size() {
				t.Fatalf("%v became %v, %v", o, again, err)
			}
		}
	})
}
