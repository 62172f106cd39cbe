package signedtest

import (
	"errors"
	"io"
	"net/http"
	"testing"
)

func TestAnAbortedResponseEndsEarly(t *testing.T) {
	client := http.Client{Transport: Transport{http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "a part")
		panic(http.ErrAbortHandler)
	})}}
	resp, err := client.Get("http://gateway.test/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); string(body) != "a part" || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("%q, %v", body, err)
	}
}
