package wire

import (
	"context"
	"net/http"
	"strconv"

	"ashlar"
)

// classHeader carries the caller's ashlar.IOClass, unless it is IOClient. A host that does not
// know the header serves the call like a client's.
const classHeader = "Ashlar-Io-Class"

func sendClass(ctx context.Context, h http.Header) {
	if c := ashlar.IOClassOf(ctx); c != ashlar.IOClient {
		h.Set(classHeader, strconv.Itoa(int(c)))
	}
}

func withSentClass(ctx context.Context, h http.Header) context.Context {
	if v := h.Get(classHeader); v != "" {
		if n, err := strconv.ParseUint(v, 10, 8); err == nil {
			return ashlar.WithIOClass(ctx, ashlar.IOClass(n))
		}
	}
	return ctx
}
