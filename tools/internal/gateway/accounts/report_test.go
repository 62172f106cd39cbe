package accounts

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ashlar/tools/signed"
)

func TestCellsAreNoFormulas(t *testing.T) {
	for text, want := range map[string]string{"a-b": "a-b", "=1+1": "'=1+1", " @a": "' @a", "-2": "'-2", "a;+1": "a;'+1", "＝1": "'＝1"} {
		if got := cell(text); got != want {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
	if got := cell("\t=1\r\n=2"); strings.ContainsAny(got, "\t\r\n") {
		t.Errorf("%q has a control character", got)
	}
}

func TestReport(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/x-ndjson")
		const counts = `,"month":"2026-01","bytes":1,"objects":2,"gb_hours":0.5,"requests":3,"received_bytes":4,"sent_bytes":5}}` + "\n"
		for _, of := range []string{`"1","account":"=a,b","bucket":"x"`, `"1","account":"=a,b","bucket":"y"`, `"2","bucket":"z"`} {
			io.WriteString(w, `{"item":{"account_id":`+of+counts)
		}
		if r.FormValue("month") != "" {
			io.WriteString(w, `{"end":true}`+"\n")
		}
	}))
	defer server.Close()
	c := &signed.Client{Endpoint: server.URL, Keys: signed.Keys{AccessKey: "a", SecretKey: "s", Region: "us-east-1"}}
	var out strings.Builder
	err := Report{Month: "2026-01", Totals: true}.Write(t.Context(), c, &out)
	if want := columns + "\n2026-01,1,\"'=a,b\",,2,4,1.000,6,8,10\n2026-01,2,,,1,2,0.500,3,4,5\n"; err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
	if err := (Report{}).Write(t.Context(), c, io.Discard); err == nil || !strings.Contains(err.Error(), "incomplete") {
		t.Error("a report that ends early:", err)
	}
}
