package wire

import "io"

// Lender is a stream of ReadStripes whose bytes can be used where they are, without a copy.
type Lender interface {
	// Lend is Read, but passes the bytes that it consumes to use, in one call. They are in p or in
	// the stream's memory, so use must not change, keep or block on them.
	Lend(p []byte, use func([]byte)) (int, error)
}

// Lend calls that method of r if it is a Lender, and reads into p otherwise.
func Lend(r io.Reader, p []byte, use func([]byte)) (int, error) {
	if l, ok := r.(Lender); ok {
		return l.Lend(p, use)
	}
	n, err := r.Read(p)
	if n > 0 {
		use(p[:n])
	}
	return n, err
}
