package content

import (
	"bytes"
	"errors"
	"io"

	"ashlar"
	"ashlar/s3gw/internal/objectdata/compress"
	"ashlar/s3gw/sse"
)

// Source is where the content of an object is read from.
type Source struct {
	// Name is the object's key, for errors.
	Name string
	// Fetch streams a range of the concatenation of some extents, as they are stored.
	Fetch func(extents []ashlar.Extent, off, length uint64) (io.ReadCloser, error)
	// Key is nil unless the content is encrypted.
	Key *Key
	// Verify also reads and checks the index of each compressed extent that the range covers entirely.
	// Only other ranges need it, so its loss would go unnoticed.
	Verify bool
}

// Open streams a range of the content. Content that is stored as it is comes straight from Fetch, with
// whatever else that reader can do. Anything else is fetched as one stream too, so that the disks read
// the next part while this one is sent. A range that begins or ends within a compressed extent first
// fetches entries of its index.
func (c Content) Open(from Source, off, length uint64) (io.ReadCloser, error) {
	compressed := c.HasCompressed()
	switch {
	case length == 0:
		return io.NopCloser(bytes.NewReader(nil)), nil
	case !c.Encrypted && !compressed:
		return c.stored(from, off, length)
	case c.Encrypted && len(c.Salts) != len(c.Extents)*sse.SaltBytes:
		return nil, ashlar.E("store: encryption", from.Name, ashlar.Corrupt, errors.New("salts and extents differ in number"))
	}
	r := &reader{c: c, from: from, decodes: compressed}
	if err := r.locate(off, length); err != nil {
		return nil, r.classify(err)
	}
	first, last := r.sections[0], r.sections[len(r.sections)-1]
	src, err := c.stored(from, first.begin, last.end-first.begin)
	if err != nil {
		return nil, err
	}
	r.src, r.at = src, first.begin
	if r.decodes {
		return decodingReader{r}, nil
	}
	return r, nil
}

// stored streams a range of the concatenation of all extents.
func (c Content) stored(from Source, off, length uint64) (io.ReadCloser, error) {
	extents, off := overlapping(c.Extents, off, length)
	return from.Fetch(extents, off, length)
}

// overlapping returns the extents that hold bytes of the range, and the
// range's offset in their concatenation. A manifest of 10,000 parts need not
// travel for one of them.
func overlapping(extents []ashlar.Extent, off, length uint64) ([]ashlar.Extent, uint64) {
	first, at := 0, uint64(0)
	for first < len(extents) && at+extents[first].Bytes <= off {
		at += extents[first].Bytes
		first++
	}
	last, end := first, at
	for last < len(extents) && end < off+length {
		end += extents[last].Bytes
		last++
	}
	return extents[first:last], off - at
}

// section is what a range needs of one extent.
type section struct {
	extent     int
	blocks     compress.Span // if the reader decodes
	packages   sse.Span      // if the content is encrypted
	begin, end uint64        // in the concatenation of the extents
}

// reader decrypts and decompresses a range.
type reader struct {
	c        Content
	from     Source
	decodes  bool      // some extent is compressed. The decoder passes the others through
	sections []section // that are still to be opened
	src      io.ReadCloser
	at       uint64    // where src is when cur has ended
	cur      io.Reader // nil between two sections
	err      error
}

// decodingReader lets the decoder write its blocks without a copy.
type decodingReader struct{ *reader }

// locate finds the sections of a range.
func (r *reader) locate(off, length uint64) error {
	var start uint64 // of the extent
	for i := 0; length > 0; i++ {
		if i == len(r.c.Extents) {
			return io.ErrUnexpectedEOF
		}
		if size := r.c.PartBytes(i); off >= size {
			off -= size
		} else {
			n := min(size-off, length)
			s, err := r.sectionOf(i, start, off, n)
			if err != nil {
				return err
			}
			r.sections, off, length = append(r.sections, s), 0, length-n
		}
		start += r.c.Extents[i].Bytes
	}
	return nil
}

// sectionOf locates a range of the content of the extent that begins at start.
func (r *reader) sectionOf(i int, start, off, length uint64) (section, error) {
	if !r.decodes {
		return r.streamSection(i, start, off, length), nil
	}
	blocks, err := r.blocksOf(i, start, off, length)
	if err != nil {
		return section{}, err
	}
	s := r.streamSection(i, start, blocks.Off, blocks.Length)
	s.blocks = blocks
	return s, nil
}

// blocksOf fetches the entries of the index that such a range needs.
func (r *reader) blocksOf(i int, start, off, length uint64) (compress.Span, error) {
	layout := r.c.layout(i)
	if r.from.Verify && length == layout.Bytes {
		return layout.Whole()
	}
	at, n := layout.IndexRange(off, length)
	index := make([]byte, n)
	if n > 0 {
		if err := r.readSection(r.streamSection(i, start, at, n), index); err != nil {
			return compress.Span{}, err
		}
	}
	return layout.Locate(off, length, index)
}

// streamSection locates a range of what an extent was before it was encrypted.
func (r *reader) streamSection(i int, start, off, length uint64) section {
	s := section{extent: i}
	if r.c.Encrypted {
		s.packages = sse.SpanOf(r.c.Extents[i].Bytes, off, length)
		off, length = s.packages.Off, s.packages.Length
	}
	s.begin, s.end = start+off, start+off+length
	return s
}

// readSection fills p with a request of its own.
func (r *reader) readSection(s section, p []byte) error {
	src, err := r.c.stored(r.from, s.begin, s.end-s.begin)
	if err != nil {
		return err
	}
	defer src.Close()
	_, err = io.ReadFull(r.decrypt(src, s), p)
	return unexpected(err)
}

func (r *reader) decrypt(src io.ReadCloser, s section) io.Reader {
	if !r.c.Encrypted {
		return src
	}
	return sse.NewOpener(src, s.packages, r.from.Key.Data, r.c.salt(s.extent), r.from.Key.Place)
}

// advance opens the next section unless one is open. It returns io.EOF after the last.
func (r *reader) advance() error {
	if r.cur != nil || r.err != nil {
		return r.err
	}
	if len(r.sections) == 0 {
		return io.EOF
	}
	s := r.sections[0]
	if s.begin > r.at { // the index of the extent before
		if _, err := io.CopyN(io.Discard, r.src, int64(s.begin-r.at)); err != nil {
			r.err = unexpected(err)
			return r.err
		}
	}
	r.sections, r.at, r.cur = r.sections[1:], s.end, r.decrypt(r.src, s)
	if r.decodes {
		r.cur = compress.NewDecoder(r.cur, s.blocks)
	}
	return nil
}

func (r *reader) Read(p []byte) (int, error) {
	for {
		if err := r.advance(); err != nil {
			return 0, err
		}
		n, err := r.cur.Read(p)
		if err != io.EOF {
			return n, r.classify(err)
		}
		r.cur = nil
		if n > 0 {
			return n, nil
		}
	}
}

func (r decodingReader) WriteTo(w io.Writer) (sum int64, err error) {
	for err = r.advance(); err == nil; err = r.advance() {
		n, err := io.Copy(w, r.cur)
		sum += n
		if err != nil {
			return sum, r.classify(err)
		}
		r.cur = nil
	}
	if err == io.EOF {
		err = nil
	}
	return sum, err
}

func (r *reader) Close() error { return r.src.Close() }

// classify gives the kind Corrupt to content that does not decrypt or decode.
func (r *reader) classify(err error) error {
	switch {
	case errors.Is(err, sse.ErrContent):
		return ashlar.E("store: encryption", r.from.Name, ashlar.Corrupt, err)
	case errors.Is(err, compress.ErrDamaged):
		return ashlar.E("store: compression", r.from.Name, ashlar.Corrupt, err)
	}
	return err
}

// unexpected is for an end that must not look like that of the range.
func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
