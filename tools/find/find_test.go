package find

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/search"
	"ashlar/tools/signed"
)

func TestResponseWithoutEndIsAnError(t *testing.T) {
	responses := []string{`{"type":"building","slots":1}`, `{"type":"working"}`, `{"type":"object","key":"k"}`, `{"type":"end","matches":0}`}
	var asked atomic.Int32
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
		fmt.Fprintln(w, responses[asked.Add(1)-1])
	}))
	defer gateway.Close()
	var types []string
	err := Search(t.Context(), &signed.Client{Endpoint: gateway.URL}, "bucket", nil, func(l *search.Line) error {
		types = append(types, l.Type)
		return nil
	})
	if fmt.Sprint(types) != "[building object]" || err == nil || !strings.Contains(err.Error(), `after the key "k"`) {
		t.Errorf("%v, %v", types, err)
	}
}

func TestKeysStayText(t *testing.T) {
	for _, key := range []string{"a\x1b[2J", "a\nb", "\x7f", "\u009b2J", "\u202egpj", "\U000e0001", `"a"`} {
		l := &search.Line{Type: search.Object, Match: &search.Match{Key: key}}
		if text := Text(l.Match) + JSON(l); strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("%q is printed as %q", key, text)
		}
		var back search.Line
		if err := json.Unmarshal([]byte(JSON(l)), &back); err != nil || back.Key != key {
			t.Errorf("%q does not come back from %s: %v", key, JSON(l), err)
		}
	}
}
