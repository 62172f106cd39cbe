package s3gw

import (
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/s3gw/bulk"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Every request reserves the memory that it can come to hold, before it reads a body or asks the store
// for more than its sender's identity. The budget is also what bounds the number of requests.

const (
	// requestBytes is for the connection's buffers, the headers and the stack.
	requestBytes  = 32 * ashlar.KiB
	downloadBytes = 136 * ashlar.KiB
	uploadBytes   = 192 * ashlar.KiB
	// entryBytes is for one object of a listing, with the longest key and metadata, as a row and as XML.
	entryBytes = 8 * ashlar.KiB
	// briefEntryBytes is for a bucket or a part.
	briefEntryBytes = ashlar.KiB

	// patience is how long a request waits for memory, and again for a rate. SDKs wait at least 30 s for a response.
	patience = 10 * time.Second
)

// newMemoryBudget lets the waiting requests take another quarter.
func newMemoryBudget(l *Limits) *fairshare.Budget {
	return fairshare.New(int64(l.MemoryBytes), int64(l.MemoryBytes/4/requestBytes), patience)
}

// routeBytes returns what the routed request needs besides requestBytes.
func (c *call) routeBytes() int64 {
	switch c.route.body {
	case dataBody, formFile, siteBody:
		return c.lengthWithin(uploadBytes)
	case xmlBody, completeBody:
		return s3.DocumentMemory(c.lengthWithin(s3.CompleteBytesMax))
	case bulkBody:
		return 2*c.lengthWithin(bulk.BodyBytesMax) + bulkWritesAtOnce*requestBytes
	}
	switch c.route.op {
	case "GetObject":
		return downloadBytes
	case "CopyObject", "UploadPartCopy":
		return downloadBytes + uploadBytes
	case "ListObjects", "ListObjectsV2", "ListObjectVersions", "SearchBucket":
		return c.pageLength("max-keys", store.ListMax) * entryBytes
	case "ListMultipartUploads":
		return c.pageLength("max-uploads", c.s.uploadsPerPage()) * entryBytes
	case "ListParts", "GetObjectAttributes":
		return c.pageLength("max-parts", c.s.partsPerPage()) * briefEntryBytes
	case "ListBuckets":
		return c.pageLength("max-buckets", bucketsMax) * briefEntryBytes
	}
	return 0
}

// lengthWithin returns the length of the body, of which no more than most is accepted or held.
func (c *call) lengthWithin(most int64) int64 {
	if c.r.ContentLength < 0 {
		return most
	}
	return min(c.r.ContentLength, most)
}

func (c *call) pageLength(parameter string, most int) int64 {
	n, _, _ := c.number(parameter, most) // the handler rejects a bad one
	return int64(min(n, most))
}

const unverified = "unverified"

// owner returns whose share the request uses. Requests without a known sender are two accounts, whose
// users are their addresses: anonymous ones, and those whose signature is in a body that is still to be read.
func (c *call) owner() fairshare.Client {
	switch {
	case c.who == nil:
		return fairshare.Client{Account: unverified, User: c.client.IP()}
	case c.who.Kind == iam.Anonymous:
		return fairshare.Client{Account: anonymousUser, User: c.client.IP()}
	}
	return fairshare.Client{Account: c.who.Account.Canonical, User: c.payer()}
}

// reserve replaces what the request holds by requestBytes and that many more, and waits for them and for its pace.
func (c *call) reserve(bytes int64) (err error) {
	if c.bulk != nil { // its envelope has reserved for it
		return c.spendOnRequest()
	}
	owner := c.owner()
	connectionShare(c.ctx).Use(owner)
	c.memory.Release()
	c.memory, err = c.s.memory.Take(c.ctx, owner, requestBytes+bytes)
	if errors.Is(err, fairshare.ErrBusy) {
		return c.memoryUsedUp()
	} else if err != nil {
		return err
	}
	if err = c.spendOnRequest(); err != nil {
		return err
	}
	return c.spendOnText(bytes)
}

// reserveForRoute comes after authorization and the rates, so that a request that waits or is denied holds little.
func (c *call) reserveForRoute() error {
	if bytes := c.routeBytes(); bytes > 0 {
		return c.reserve(bytes)
	}
	return nil
}

// reserveMore is for a request that learns its size as it reads. It cannot wait.
func (c *call) reserveMore(bytes int64) error {
	if c.memory == nil || !c.memory.Grow(bytes) {
		return c.memoryUsedUp()
	}
	return nil
}

func (c *call) memoryUsedUp() error {
	return slowDown(time.Second, fmt.Sprintf("Your share of this gateway's %d MiB of memory for requests is used up. Send fewer requests at once.", c.s.memory.Size()/ashlar.MiB))
}

// overloadLasts is for how long a gateway rejects requests before a person is told. A burst ends sooner.
const overloadLasts = 2 * time.Minute

// overload describes a lasting lack of memory or time for requests, or is empty.
func (s *Server) overload() string {
	o, found := s.memory.Overload()
	if !found || o.Last.Sub(o.First) < overloadLasts {
		return ""
	}
	heaviest := o.Heaviest.User
	if account := o.Heaviest.Account; account == anonymousUser || account == unverified {
		heaviest = "an " + account + " client at " + heaviest
	}
	return fmt.Sprintf("since %s UTC, and the heaviest client is %s", o.First.UTC().Format(time.DateTime), heaviest)
}

func slowDown(retry time.Duration, why string) error {
	return &s3.Error{Code: s3.SlowDown, Message: why, RetryAfterSeconds: int((retry + time.Second - 1) / time.Second)}
}
