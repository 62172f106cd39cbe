package metadb

import (
	"ashlar/s3gw/store/row"
)

// Origin describes the request that caused a change. Events and the change feed report it.
type Origin struct {
	// Principal is who sent it, Source the address that it came from, Request its id
	// and Host that of the gateway.
	Principal, Source, Request, Host string
	// Operation is S3's name of the request and Actor the ARN of its sender, for the feed.
	Operation, Actor string
}

// Describe names the request in an event, and returns the event. A nil Origin changes nothing.
func (o *Origin) Describe(e *row.Event) *row.Event {
	if o != nil {
		e.Principal, e.Source, e.Request, e.Host = o.Principal, o.Source, o.Request, o.Host
	}
	return e
}
