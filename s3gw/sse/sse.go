// Package sse is the form in which encrypted content is stored: AES-256-GCM in
// packages, so that a range is opened without what stands before it, and keys
// that are sealed by other keys. It knows neither S3 nor where bytes lie.
//
// # Content
//
// The content of an object, or of each part of a multipart object, is one stream:
//
//	stream    package(0) package(1) … package(n-1)       nothing for no bytes
//	package   ciphertext (64 KiB, the last one 1 byte to 64 KiB) ‖ tag (16)
//
//	key       HMAC-SHA-256(data key, "ashlar sse stream 1" ‖ salt)
//	nonce     last(1) ‖ zero(3) ‖ index(8, big-endian)    last is 1 in the last package, else 0
//	AAD       what the caller binds the stream to: bucket id ‖ object key
//
// The salt is 16 random bytes, made anew for every stream, so that no key is ever
// used for two streams, also where a part is uploaded again. Packages cannot be
// exchanged, moved or left out without the reader noticing: the index is in the
// nonce, and so is which one is the last.
//
// # Keys
//
// Each object or upload has a random data key of 32 bytes. It is stored sealed:
//
//	sealed    nonce(12, random) ‖ AES-256-GCM(sealing key, nonce, data key, AAD) (48)
//
// The sealing key is one of the keyring's (SSE-S3, SSE-KMS) or the customer's own
// (SSE-C); that one is in no row, and a wrong one is known by the tag.
package sse

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"sync"
)

// Sizes of the format.
const (
	PackageBytes = 64 << 10
	SaltBytes    = 16
	tagBytes     = 16
	fullBytes    = PackageBytes + tagBytes
)

// Key is a key of AES-256.
type Key [32]byte

// ErrKey: a key does not open what it should: it is the wrong one.
var ErrKey = errors.New("the key does not open the data key")

// ErrContent: stored content is not what was sealed.
var ErrContent = errors.New("encrypted content does not verify")

// NewKey returns a random key.
func NewKey() (k Key) {
	rand.Read(k[:]) // never fails
	return k
}

// NewSalt returns a salt for one stream.
func NewSalt() []byte {
	salt := make([]byte, SaltBytes)
	rand.Read(salt)
	return salt
}

// SealedBytes returns the length of the stream of n bytes of content.
func SealedBytes(n uint64) uint64 {
	return n + (n+PackageBytes-1)/PackageBytes*tagBytes
}

// PlainBytes is the inverse of SealedBytes.
func PlainBytes(sealed uint64) uint64 {
	return sealed - (sealed+fullBytes-1)/fullBytes*tagBytes
}

func aead(k Key) cipher.AEAD {
	block, err := aes.NewCipher(k[:])
	if err != nil {
		panic(err) // the length is right
	}
	g, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}
	return g
}

func streamKey(data Key, salt []byte) (k Key) {
	h := hmac.New(sha256.New, data[:])
	h.Write([]byte("ashlar sse stream 1"))
	h.Write(salt)
	h.Sum(k[:0])
	return k
}

func nonce(index uint64, last bool) (n [12]byte) {
	if last {
		n[0] = 1
	}
	binary.BigEndian.PutUint64(n[4:], index)
	return n
}

// SealKey seals a data key.
func SealKey(with, data Key, aad []byte) []byte { return SealBytes(with, data[:], aad) }

// SealBytes is SealKey for a secret of any length.
func SealBytes(with Key, secret, aad []byte) []byte {
	out := make([]byte, 12, 12+len(secret)+tagBytes)
	rand.Read(out)
	return aead(with).Seal(out, out, secret, aad)
}

// OpenBytes opens what SealBytes has sealed, or returns ErrKey.
func OpenBytes(with Key, sealed, aad []byte) ([]byte, error) {
	if len(sealed) < 12 {
		return nil, ErrKey
	}
	secret, err := aead(with).Open(nil, sealed[:12], sealed[12:], aad)
	if err != nil {
		return nil, ErrKey
	}
	return secret, nil
}

// OpenKey opens a sealed data key, or returns ErrKey.
func OpenKey(with Key, sealed, aad []byte) (data Key, err error) {
	plain, err := OpenBytes(with, sealed, aad)
	if err != nil || len(plain) != len(data) {
		return data, ErrKey
	}
	return Key(plain), nil
}

// Mask turns a digest of content into one that says nothing about the content
// to those who have not the key: the entity tag of SSE-C and SSE-KMS.
func Mask(data Key, digest []byte) []byte {
	h := hmac.New(sha256.New, data[:])
	h.Write([]byte("ashlar sse etag 1"))
	h.Write(digest)
	return h.Sum(nil)[:len(digest)]
}

// sealer turns content into a stream. It reads one package ahead, so that the
// last one goes out only when the content has ended well.
type sealer struct {
	src     io.Reader
	aead    cipher.AEAD
	aad     []byte
	index   uint64
	ahead   []byte    // content of the next package
	out     []byte    // what is left of the package under way
	buf     *packages // nil before the first read and after the last
	flip    int
	srcDone error
}

// packages is the memory of a sealer: each is sealed where its content was read to, unless it fits
// the caller's slice.
type packages [2][fullBytes]byte

// idlePackages has those of streams that ended well; the others are left to the collector.
var idlePackages = sync.Pool{New: func() any { return new(packages) }}

// NewSealer returns a reader of the stream of src's content. Its errors are
// those of src.
func NewSealer(src io.Reader, data Key, salt, aad []byte) io.Reader {
	return &sealer{src: src, aead: aead(streamKey(data, salt)), aad: aad}
}

// fill reads the content of one package.
func (s *sealer) fill() ([]byte, error) {
	if s.srcDone != nil {
		return nil, s.srcDone
	}
	if s.buf == nil {
		s.buf = idlePackages.Get().(*packages)
	}
	b := s.buf[s.flip][:PackageBytes]
	s.flip ^= 1
	n := 0
	for n < len(b) && s.srcDone == nil {
		var m int
		m, s.srcDone = s.src.Read(b[n:])
		n += m
	}
	if s.srcDone != nil && s.srcDone != io.EOF {
		return nil, s.srcDone
	}
	return b[:n], nil
}

func (s *sealer) Read(p []byte) (int, error) {
	for len(s.out) == 0 {
		if s.ahead == nil && s.srcDone == nil && s.index == 0 {
			var err error
			if s.ahead, err = s.fill(); err != nil {
				return 0, err
			}
		}
		if len(s.ahead) == 0 {
			return 0, s.srcDone
		}
		cur := s.ahead
		next, err := s.fill()
		if err != nil && err != io.EOF {
			return 0, err
		}
		n := nonce(s.index, len(next) == 0)
		into := cur[:0]
		if len(p) >= len(cur)+tagBytes {
			into = p[:0]
		}
		s.out, s.ahead = s.aead.Seal(into, n[:], cur, s.aad), next
		s.index++
	}
	n := copy(p, s.out) // moves nothing if it was sealed there
	s.out = s.out[n:]
	if len(s.out) == 0 && len(s.ahead) == 0 {
		idlePackages.Put(s.buf)
		s.buf, s.out, s.ahead = nil, nil, nil
	}
	return n, nil
}

// Span is the part of a stream that a range of content needs.
type Span struct {
	Off, Length uint64 // in the stream
	first       uint64 // package
	skip, want  uint64 // of the content from the first package on
	count       uint64 // packages of the whole stream
}

// SpanOf returns the span of length > 0 bytes of content from off, in a stream of
// sealed bytes.
func SpanOf(sealed, off, length uint64) Span {
	first, last := off/PackageBytes, (off+length-1)/PackageBytes
	s := Span{first: first, skip: off - first*PackageBytes, want: length, count: (sealed + fullBytes - 1) / fullBytes}
	s.Off = first * fullBytes
	s.Length = min(sealed, (last+1)*fullBytes) - s.Off
	return s
}

// opener turns a span of a stream back into content.
type opener struct {
	src   io.ReadCloser
	aead  cipher.AEAD
	aad   []byte
	span  Span
	buf   []byte // made when a package does not fit the caller's slice
	plain []byte
	err   error

	// The package under way.
	into   []byte
	got    int    // bytes of it that have arrived
	opened []byte // its content; nil unless it is authentic
	nonce  [12]byte
}

// NewOpener returns the content of a span that src yields. It closes src.
func NewOpener(src io.ReadCloser, span Span, data Key, salt, aad []byte) io.ReadCloser {
	return &opener{src: src, aead: aead(streamKey(data, salt)), aad: aad, span: span}
}

func (o *opener) Close() error { return o.src.Close() }

// Read opens as many packages as fit into p.
func (o *opener) Read(p []byte) (n int, err error) {
	for o.err == nil && n < len(p) {
		if len(o.plain) > 0 {
			m := copy(p[n:], o.plain) // moves nothing if they were opened there
			o.plain, n = o.plain[m:], n+m
			continue
		}
		if n > 0 && len(p)-n < o.size() {
			break
		}
		o.err = o.next(p[n:])
	}
	if n > 0 {
		return n, nil // an error comes again
	}
	return 0, o.err
}

// size is the length of the next package.
func (o *opener) size() int { return int(min(o.span.Length, fullBytes)) }

// next opens one package, in p if it fits: then all of its content does too.
func (o *opener) next(p []byte) error {
	s := &o.span
	if s.want == 0 {
		return io.EOF
	}
	size := o.size()
	if len(p) < size {
		if o.buf == nil {
			o.buf = make([]byte, size) // no later one is longer
		}
		p = o.buf
	}
	plain, err := o.open(p[:size])
	if err != nil {
		return err
	}
	if uint64(len(plain)) <= s.skip {
		return ErrContent
	}
	plain = plain[s.skip:]
	plain = plain[:min(uint64(len(plain)), s.want)]
	s.Length -= uint64(size)
	s.want -= uint64(len(plain))
	s.first, s.skip, o.plain = s.first+1, 0, plain
	return nil
}

// lender is a source that passes its next bytes to use, from its own memory or from p.
type lender interface {
	Lend(p []byte, use func([]byte)) (int, error)
}

// open decrypts the next package, which is as long as b, into b. A package that the source lends
// in one part is not copied first.
func (o *opener) open(b []byte) (plain []byte, err error) {
	o.into, o.got, o.opened = b, 0, nil
	for o.got < len(b) && err == nil {
		if src, ok := o.src.(lender); ok {
			_, err = src.Lend(b[o.got:], o.take)
		} else if _, err = io.ReadFull(o.src, b); err == nil {
			o.take(b)
		}
	}
	switch {
	case o.got < len(b) && err == io.EOF:
		return nil, io.ErrUnexpectedEOF
	case o.got < len(b):
		return nil, err
	case o.opened == nil:
		return nil, ErrContent
	}
	return o.opened, nil
}

// take adds a part to the package under way, and decrypts it with the last part.
func (o *opener) take(part []byte) {
	if len(part) < len(o.into) {
		part = o.into[:o.got+copy(o.into[o.got:], part)]
	}
	if o.got = len(part); o.got == len(o.into) {
		o.nonce = nonce(o.span.first, o.span.first == o.span.count-1)
		if plain, err := o.aead.Open(o.into[:0], o.nonce[:], part, o.aad); err == nil {
			o.opened = plain
		}
	}
}
