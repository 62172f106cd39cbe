package auditlog

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"ashlar/s3gw/audit"
)

// term is a hash of 24 bits of an account or bucket, and then requestBit. A collision only costs a read.
// The hash is part of the stored format.
type term uint64

const (
	requestBit = 1
	// anyRequest stands for object requests whose terms are not listed.
	anyRequest term = requestBit
	// requestTermsMax bounds the terms of object requests in an index. That keeps the record of a batch below 64 KiB.
	requestTermsMax = 16 << 10

	seedAccount, seedBucket = 'a', 'b'
	termsFormat             = 1
)

func termOf(seed uint64, name string) term { return term(xxh3.HashStringSeed(name, seed)>>40) << 1 }

// wantedBy returns the terms of which a record needs one to match, or none if any record can. The
// account takes precedence, so that what a tenant's query reads does not depend on others' buckets.
func wantedBy(q *audit.Query) []term {
	var t term
	switch {
	case q.Verify:
		return nil
	case q.Account != "":
		t = termOf(seedAccount, q.Account)
	case q.Bucket != "":
		t = termOf(seedBucket, q.Bucket)
	default:
		return nil
	}
	if q.Requests {
		return []term{t, t | requestBit, anyRequest}
	}
	return []term{t}
}

// termSet collects terms.
type termSet map[term]struct{}

// add takes the fields that Query.Matches compares with an account or bucket.
func (s termSet) add(r *audit.Record, bit term) {
	for _, account := range [...]string{r.Account, r.Owner} {
		if account != "" {
			s[termOf(seedAccount, account)|bit] = struct{}{}
		}
	}
	if r.Bucket != "" {
		s[termOf(seedBucket, r.Bucket)|bit] = struct{}{}
	}
}

// addRequest adds a request as it will be read from its line, which replaces long and invalid strings.
func (s termSet) addRequest(r *audit.Record, line []byte) {
	const surelyKept = 255
	for _, field := range [...]string{r.Account, r.Owner, r.Bucket} {
		if len(field) > surelyKept || !utf8.ValidString(field) {
			r = &audit.Record{}
			_ = json.Unmarshal(line, r) // Record.Append has just written it
			break
		}
	}
	s.add(r, requestBit)
}

// encode returns termsFormat, and then the differences between the sorted terms as varints.
func (s termSet) encode() []byte {
	b, last := []byte{termsFormat}, term(0)
	for _, t := range slices.Sorted(maps.Keys(s)) {
		b, last = binary.AppendUvarint(b, uint64(t-last)), t
	}
	return b
}

func (s termSet) encodeText() string { return base64.RawURLEncoding.EncodeToString(s.encode()) }

// decodeTerms returns sorted terms. It reports false if there is no index that this release can read.
func decodeTerms(b []byte) (terms []term, ok bool) {
	if len(b) == 0 || b[0] != termsFormat {
		return nil, false
	}
	last := term(0)
	for b = b[1:]; len(b) > 0; {
		delta, n := binary.Uvarint(b)
		if n <= 0 {
			return nil, false
		}
		last, b = last+term(delta), b[n:]
		terms = append(terms, last)
	}
	return terms, true
}

func termsOfBatch(b *audit.Batch) ([]term, bool) {
	raw, err := base64.RawURLEncoding.DecodeString(b.Index)
	if err != nil {
		return nil, false
	}
	return decodeTerms(raw)
}

func hasAny(sorted, wanted []term) bool {
	return slices.ContainsFunc(wanted, func(t term) bool { _, found := slices.BinarySearch(sorted, t); return found })
}

// parse returns nil for a line that is not a record.
func parse(line []byte) *audit.Record {
	var r audit.Record
	if !audit.IsRecord(line) || json.Unmarshal(line, &r) != nil {
		return nil
	}
	return &r
}

// indexOfRequests returns Batch.Index for the lines of a batch.
func indexOfRequests(lines []byte) string {
	all := termSet{}
	for line := range bytes.Lines(lines) {
		var r struct{ Account, Owner, Bucket string } // faster than a whole record
		if json.Unmarshal(line, &r) == nil {
			all.add(&audit.Record{Account: r.Account, Owner: r.Owner, Bucket: r.Bucket}, requestBit)
		}
	}
	return all.encodeText()
}

// indexOfObject has the terms of chained records and of their batches. Lines with an unreadable
// record get no index, so that each query reports it.
func indexOfObject(lines []byte) []byte {
	all, requests := termSet{}, termSet{}
	for line := range bytes.Lines(lines) {
		r := parse(line)
		if r == nil {
			return nil
		}
		all.add(r, 0)
		if r.Batch == nil {
			continue
		}
		terms, known := termsOfBatch(r.Batch)
		if !known || len(requests)+len(terms) > requestTermsMax {
			terms = []term{anyRequest}
		}
		for _, t := range terms {
			requests[t] = struct{}{}
		}
	}
	if _, unlisted := requests[anyRequest]; unlisted {
		requests = termSet{anyRequest: {}}
	}
	maps.Copy(all, requests)
	return all.encode()
}

// termsInBlock returns the sorted terms that the index of a block has for a record.
func termsInBlock(r *audit.Record) []term {
	all := termSet{}
	all.add(r, 0)
	if r.Batch != nil {
		all[anyRequest] = struct{}{} // the record has the index of its batch
	}
	return slices.Sorted(maps.Keys(all))
}

// indexOfBlock has each term with the position of its record in the block. It is nil if one is unreadable.
func indexOfBlock(lines [][]byte) []byte {
	all := termSet{}
	for i, line := range lines {
		r := parse(line)
		if r == nil {
			return nil
		}
		for _, t := range termsInBlock(r) {
			all[t*blockRecords+term(i)] = struct{}{}
		}
	}
	return all.encode()
}

// block has the sorted terms of each record.
type block [blockRecords][]term

func decodeBlock(value []byte) (b *block, ok bool) {
	all, ok := decodeTerms(value)
	b = &block{}
	for _, t := range all {
		b[t%blockRecords] = append(b[t%blockRecords], t/blockRecords)
	}
	return b, ok
}
