// Package audit defines the records of the audit log, and commits them with the changes they describe.
//
// A caller attaches a Change to its context. Commit, through which the store and the directory
// write, adds the record to the transaction that makes the change. Package auditlog later numbers
// and chains the records; Verifier checks that chain without trusting the cluster.
//
// A record is one line of JSON in ASCII. A chained one has this form, where HASH is the SHA-256
// of everything before `,"hash":`, and PREV is the hash of the record before:
//
//	{"seq":7,"time":…,"prev":"PREV","hash":"HASH"}
package audit

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
)

// Results other than error codes.
const (
	OK = "OK"
	// Started precedes a change that takes several transactions. A second record has its result.
	Started = "Started"
)

// Authenticate is the action of a request whose credential was rejected.
const Authenticate = "ashlar:Authenticate"

// Record says who did what, when, from where, and with which result.
type Record struct {
	// Seq, Prev and Hash are set in the chain. Object requests have none: their Batch has.
	Seq  uint64    `json:"seq,omitempty"`
	Time time.Time `json:"time"`
	// Request is the id of the request or command.
	Request string `json:"request,omitempty"`
	// Actor is an ARN or the subject of a certificate, and Account the id of the actor's account.
	Actor     string `json:"actor,omitempty"`
	Account   string `json:"account,omitempty"`
	AccessKey string `json:"access_key,omitempty"`
	// Source is the client's address, and Via the gateway or placement member that it called.
	Source string `json:"source,omitempty"`
	Via    string `json:"via,omitempty"`
	Action string `json:"action"`
	Bucket string `json:"bucket,omitempty"`
	// Resource is an object key, or the name of what else was acted on.
	Resource string `json:"resource,omitempty"`
	Version  string `json:"version,omitempty"`
	// Owner is the account of the bucket or role, unless it is the actor's.
	Owner   string            `json:"owner,omitempty"`
	Result  string            `json:"result"`
	Details map[string]string `json:"details,omitempty"`
	// Lost counts records that were not kept.
	Lost  int64  `json:"lost,omitempty"`
	Batch *Batch `json:"batch,omitempty"`
	Prev  string `json:"prev,omitempty"`
	Hash  string `json:"hash,omitempty"`
}

// Batch is a locked object with compressed records.
type Batch struct {
	Bucket  string `json:"bucket"`
	Key     string `json:"key"`
	Version string `json:"version"`
	// SHA256 is that of the object.
	SHA256  string `json:"sha256"`
	Records int    `json:"records"`
	// From and To bound the times of the records.
	From        time.Time `json:"from"`
	To          time.Time `json:"to"`
	LockedUntil time.Time `json:"locked_until"`
	// Index has hashes of the accounts and buckets of object requests, so that a query can skip the object.
	Index string `json:"index,omitempty"`
}

// Failed reports whether the result is an error.
func (r *Record) Failed() bool { return r.Result != OK && r.Result != Started }

const (
	fieldBytesMax, nameBytesMax = 1024, 64
	detailsMax                  = 32
	// The details of a change have space for the largest bucket policy. Anybody can cause a failure.
	detailsBytesMax, failedDetailsBytesMax = 24 << 10, 512
)

// Append appends the record without Seq, Prev and Hash. Values that are too long are replaced by
// their SHA-256. It does not use reflection, because it runs for every recorded object request.
func (r *Record) Append(b []byte) []byte {
	b = append(r.Time.UTC().Truncate(time.Millisecond).AppendFormat(append(b, `{"time":"`...), time.RFC3339Nano), '"')
	for _, f := range [...]struct{ name, value string }{
		{`,"request":`, r.Request}, {`,"actor":`, r.Actor}, {`,"account":`, r.Account}, {`,"access_key":`, r.AccessKey},
		{`,"source":`, r.Source}, {`,"via":`, r.Via}, {`,"action":`, r.Action}, {`,"bucket":`, r.Bucket},
		{`,"resource":`, r.Resource}, {`,"version":`, r.Version}, {`,"owner":`, r.Owner}, {`,"result":`, r.Result},
	} {
		if f.value != "" {
			b = appendString(append(b, f.name...), within(f.value, fieldBytesMax))
		}
	}
	if len(r.Details) > 0 {
		b = r.appendDetails(append(b, `,"details":{`...))
	}
	if r.Lost != 0 {
		b = strconv.AppendInt(append(b, `,"lost":`...), r.Lost, 10)
	}
	if r.Batch != nil {
		batch, _ := json.Marshal(r.Batch) // fails only beyond the year 9999
		b = append(append(b, `,"batch":`...), batch...)
	}
	return append(b, '}')
}

// appendDetails takes the names in order. Clients choose only lower-case ones freely, so they
// cannot push out those that matter.
func (r *Record) appendDetails(b []byte) []byte {
	left := detailsBytesMax
	if r.Failed() {
		left = failedDetailsBytesMax
	}
	for i, name := range slices.Sorted(maps.Keys(r.Details)) {
		if i == detailsMax || left < 0 {
			b = fmt.Appendf(b, `"Omitted":"%d",`, len(r.Details)-i)
			break
		}
		name, value := within(name, nameBytesMax), within(r.Details[name], max(left-failedDetailsBytesMax, failedDetailsBytesMax/2))
		left -= len(name) + len(value)
		b = append(appendString(append(appendString(b, name), ':'), value), ',')
	}
	b[len(b)-1] = '}'
	return b
}

func within(s string, bytesMax int) string {
	if len(s) <= bytesMax {
		return s
	}
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(s)))
}

func plain(c rune) bool { return c >= ' ' && c <= '~' && c != '"' && c != '\\' }

// appendString writes printable ASCII only, so that no terminal acts on a record and no filter changes its hash.
func appendString(b []byte, s string) []byte {
	n := 0
	for n < len(s) && plain(rune(s[n])) {
		n++
	}
	b = append(append(b, '"'), s[:n]...)
	for _, c := range s[n:] {
		switch {
		case plain(c):
			b = append(b, byte(c))
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case c == '\n':
			b = append(b, `\n`...)
		default:
			const digits = "0123456789abcdef"
			for _, u := range utf16.AppendRune(make([]uint16, 0, 2), c) {
				b = append(b, '\\', 'u', digits[u>>12], digits[u>>8&15], digits[u>>4&15], digits[u&15])
			}
		}
	}
	return append(b, '"')
}

// Set adds a detail, unless its name suggests a secret.
func (r *Record) Set(name, value string) {
	lower := strings.ToLower(name)
	for _, word := range []string{"secret", "password", "token", "assertion", "signature", "credential", "externalid", "customer-key"} {
		if strings.Contains(lower, word) {
			return
		}
	}
	if r.Details == nil {
		r.Details = map[string]string{}
	}
	r.Details[name] = value
}
