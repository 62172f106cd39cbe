// Package account defines the requests that manage accounts, and the ids of tenants. A tenant is an
// account that was created at run time; the others are in gateway.toml.
//
//	GET  /?x-ashlar-accounts                    a Line of Info for each account
//	POST /?x-ashlar-accounts=ACTION&account=…   one Info
//	GET  /?x-ashlar-usage&month=2026-12         a Line of Usage for each bucket, grouped by account
//	GET  /?x-ashlar-usage=quota                 one Info, without the root key
//
// With limit=…, the list has the configured accounts and up to so many tenants, by name. Only then after and
// contains are allowed.
//
// With account=…, the usage is that of one account. Only the operator's account gets another's than its own.
//
// The requests for rate limits are in limit.go.
//
// Package iam/directory stores tenants, and internal/limits/usage counts.
package account

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// The subresources.
const (
	Subresource      = "x-ashlar-accounts"
	SubresourceUsage = "x-ashlar-usage"
)

// Quota as the value of SubresourceUsage asks for an account's size and limits.
const Quota = "quota"

// The actions.
const (
	Create    = "create"
	Set       = "set"
	Suspend   = "suspend"
	Resume    = "resume"
	RotateKey = "rotate-key"
	Delete    = "delete"
)

// The query parameters. Create and Set take the limits, RotateKey the overlap.
const (
	ParameterAccount = "account" // a name or id
	ParameterBytes   = "max-bytes"
	ParameterRate    = "requests-per-second"
	ParameterTargets = "notify-targets" // separated by commas
	ParameterOverlap = "overlap"        // a duration such as 1h
	ParameterMonth   = "month"
)

// The query parameters of a page of the list.
const (
	ParameterLimit    = "limit"
	ParameterAfter    = "after"    // a name
	ParameterContains = "contains" // a part of the name, or the id
)

// MonthLayout formats a month, which begins and ends in UTC.
const MonthLayout = "2006-01"

// Configured is the State of an account in gateway.toml.
const Configured = "configured"

// Info describes an account. A limit of 0 is none.
type Info struct {
	ID        string `json:"id"`
	Canonical string `json:"canonical_id"`
	Name      string `json:"name"`
	// State is Configured, active, suspended, deleting or deleted.
	State             string    `json:"state"`
	Created           time.Time `json:"created,omitzero"`
	Bytes             int64     `json:"bytes"`
	MaxBytes          int64     `json:"max_bytes"`
	RequestsPerSecond float64   `json:"requests_per_second"`
	NotifyTargets     []string  `json:"notify_targets,omitempty"`
	// AccessKey is the newest root key. Only the response that creates it has SecretKey.
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
}

// Usage is what a bucket used in a month. Without Bucket, it has the account's other requests.
type Usage struct {
	Month     string `json:"month"`
	AccountID string `json:"account_id"`
	Account   string `json:"account"`
	Bucket    string `json:"bucket"`
	// Bytes and Objects are those at the end of the month, or now.
	Bytes         int64   `json:"bytes"`
	Objects       int64   `json:"objects"`
	GBHours       float64 `json:"gb_hours"`
	Requests      int64   `json:"requests"`
	ReceivedBytes int64   `json:"received_bytes"`
	SentBytes     int64   `json:"sent_bytes"`
}

// Add adds the numbers of other.
func (u *Usage) Add(other *Usage) {
	u.Bytes, u.Objects, u.GBHours = u.Bytes+other.Bytes, u.Objects+other.Objects, u.GBHours+other.GBHours
	u.Requests, u.ReceivedBytes, u.SentBytes = u.Requests+other.Requests, u.ReceivedBytes+other.ReceivedBytes, u.SentBytes+other.SentBytes
}

// Line is one line of a list. A list is complete only if its last line has End.
type Line[T any] struct {
	Item *T   `json:"item,omitempty"`
	End  bool `json:"end,omitempty"`
}

const idDigits = 12

// IsID reports whether a string has the form of a tenant's id.
func IsID(s string) bool { return len(s) == idDigits && strings.Trim(s, "0123456789") == "" }

// CanonicalOf returns a tenant's canonical id. It begins with the id, so that a tenant's buckets
// are recognized without a read.
func CanonicalOf(id string) string {
	sum := sha256.Sum256([]byte("ashlar tenant " + id))
	return id + hex.EncodeToString(sum[idDigits/2:])
}

// IDOf is the inverse of CanonicalOf. It returns "" for an account that is no tenant.
func IDOf(canonical string) string {
	if id := canonical[:min(idDigits, len(canonical))]; IsID(id) && CanonicalOf(id) == canonical {
		return id
	}
	return ""
}
