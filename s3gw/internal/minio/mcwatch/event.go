package mcwatch

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/changes"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Parameter names the wanted events, and makes the GET of a bucket a watch.
const Parameter = "events"

// byOperation names the events of the operations that write a version or change its attributes.
var byOperation = map[string]string{
	"PutObject": notify.Put, "PostObject": notify.Post, "CopyObject": notify.Copy, "CompleteMultipartUpload": notify.Complete,
	"PutObjectTagging": "s3:ObjectCreated:PutTagging", "DeleteObjectTagging": "s3:ObjectCreated:DeleteTagging",
	"PutObjectRetention": "s3:ObjectCreated:PutRetention", "PutObjectLegalHold": "s3:ObjectCreated:PutLegalHold",
}

// Filter selects events by name and key.
type Filter struct{ config notify.Config }

// ParseFilter reads a request's query. Clients ask for reads and other events that are never sent
// together with the rest, so those are an error only if nothing else is wanted.
func ParseFilter(q s3.Query) (*Filter, error) {
	rule := notify.Rule{Prefix: q.Value("prefix"), Suffix: q.Value("suffix")}
	for _, p := range q {
		switch {
		case p.Name == "delimiter", p.Name == "max-keys": // they could satisfy a policy's condition
			return nil, s3.E(s3.InvalidArgument, "A request with the parameter events cannot have "+p.Name+".")
		case p.Name != Parameter:
		case !strings.HasPrefix(p.Value, "s3:"):
			return nil, s3.E(s3.InvalidArgument, fmt.Sprintf("The parameter events is %.60q: want a name such as s3:ObjectCreated:*.", p.Value))
		default:
			rule.Events = append(rule.Events, p.Value)
		}
	}
	f := &Filter{notify.Config{Rules: []notify.Rule{rule}}}
	for _, name := range slices.AppendSeq([]string{notify.Delete, notify.MarkerCreated}, maps.Values(byOperation)) {
		if f.config.Match(name, rule.Prefix+rule.Suffix) != nil {
			return f, nil
		}
	}
	return nil, s3.E(s3.NotImplemented, fmt.Sprintf("Watching %.200q is not supported. Watch s3:ObjectCreated:* or s3:ObjectRemoved:*, or use ashlar trace.",
		strings.Join(rule.Events, ", ")))
}

func (f *Filter) selects(e *Event) bool { return f.config.Match(e.Name, e.Change.Key) != nil }

// Event is what a change did to one version.
type Event struct {
	Name    string
	Change  *changes.Line
	Version *changes.Version
}

// eventsOf leaves out the versions that only became current or noncurrent.
func eventsOf(l *changes.Line) (events []*Event) {
	for _, edit := range l.Versions {
		before, after := edit.Before, edit.After
		isNew := after != nil && (before == nil || before.ETag != after.ETag || !before.Modified.Equal(after.Modified))
		switch {
		case after == nil:
			events = append(events, &Event{notify.Delete, l, before})
		case isNew && after.DeleteMarker:
			events = append(events, &Event{notify.MarkerCreated, l, after})
		case isNew, before.Latest == after.Latest && byOperation[l.Operation] != "":
			events = append(events, &Event{cmp.Or(byOperation[l.Operation], notify.Put), l, after})
		}
	}
	return events
}

// Message returns the event as a JSON value. Unlike in a notification, the key is not URL-encoded.
func (e *Event) Message(bucket, region string, withMetadata bool) any {
	type fields = map[string]any
	c, v := e.Change, e.Version
	object := fields{"key": c.Key, "sequencer": fmt.Sprintf("%016X", c.Time.UnixNano())}
	if v.ID != store.NullVersion {
		object["versionId"] = v.ID
	}
	if e.Name != notify.Delete && !v.DeleteMarker {
		object["size"], object["eTag"] = v.Size, v.ETag
		if withMetadata {
			metadata := fields{"content-type": v.ContentType}
			for name, value := range v.Metadata {
				metadata[http.CanonicalHeaderKey("x-amz-meta-"+name)] = value
			}
			object["contentType"], object["userMetadata"] = v.ContentType, metadata
		}
	}
	return fields{"Records": []fields{{
		"eventVersion": "2.0", "eventSource": "minio:s3", "awsRegion": region, "eventName": e.Name,
		"eventTime":         c.Time.UTC().Format("2006-01-02T15:04:05.000Z"),
		"userIdentity":      fields{"principalId": c.Actor},
		"requestParameters": fields{"principalId": c.Actor, "region": region, "sourceIPAddress": c.Source},
		"responseElements":  fields{"x-amz-request-id": c.Request, "x-amz-id-2": c.Gateway},
		"source":            fields{"host": c.Source, "port": "", "userAgent": ""},
		"s3":                fields{"s3SchemaVersion": "1.0", "bucket": fields{"name": bucket, "arn": "arn:aws:s3:::" + bucket}, "object": object},
	}}}
}
