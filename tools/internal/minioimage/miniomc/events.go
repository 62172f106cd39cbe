package miniomc

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/s3client"
)

type notifications struct {
	XMLName xml.Name    `xml:"NotificationConfiguration"`
	Queues  []queueRule `xml:"QueueConfiguration"`
	// Others are written back as they were.
	Others []struct {
		XMLName xml.Name
		Text    string `xml:",innerxml"`
	} `xml:",any"`
}

type queueRule struct {
	ID      string `xml:"Id,omitempty"`
	Queue   string
	Event   []string
	Filters []keyFilter `xml:"Filter>S3Key>FilterRule"`
}

type keyFilter struct{ Name, Value string }

func (r queueRule) filter(name string) string {
	for _, f := range r.Filters {
		if strings.EqualFold(f.Name, name) {
			return f.Value
		}
	}
	return ""
}

// overlaps reports whether two rules send an event of the same keys to the same target.
func (r queueRule) overlaps(other queueRule) bool {
	return r.Queue == other.Queue && r.filter("prefix") == other.filter("prefix") && r.filter("suffix") == other.filter("suffix") &&
		slices.ContainsFunc(r.Event, func(event string) bool { return slices.Contains(other.Event, event) })
}

func (r queueRule) equals(other queueRule) bool {
	return r.overlaps(other) && slices.Equal(slices.Sorted(slices.Values(r.Event)), slices.Sorted(slices.Values(other.Event)))
}

var eventNames = map[string]string{"put": "s3:ObjectCreated:*", "delete": "s3:ObjectRemoved:*", "get": "s3:ObjectAccessed:*"}

// readEvents returns the bucket's rules, and the one that the arguments describe.
func (s *session) readEvents(p place) (stored notifications, given queueRule, err error) {
	given.Queue = s.operand(1)
	for name := range strings.SplitSeq(cmp.Or(s.Value("event"), "put,delete,get"), ",") {
		if eventNames[name] == "" {
			return stored, given, fmt.Errorf("--event %q: want put, delete or get", name)
		}
		given.Event = append(given.Event, eventNames[name])
	}
	for _, name := range []string{"prefix", "suffix"} {
		if s.Value(name) != "" {
			given.Filters = append(given.Filters, keyFilter{name, s.Value(name)})
		}
	}
	err = p.do(p.bucketCall(http.MethodGet, "notification", ""), &stored)
	return stored, given, err
}

const targetAdvice = "Check that the server's variables declare the target, and that no other rule matches the same events. " +
	"Ashlar sends events only to webhooks, Kafka, NATS JetStream and Redis: see events.md"

func addEvent(s *session, p place) error {
	stored, given, err := s.readEvents(p)
	switch {
	case err != nil:
	case !slices.ContainsFunc(stored.Queues, given.overlaps):
		stored.Queues = append(stored.Queues, given)
		if err = p.configure("notification", stored); s3client.CodeOf(err) == "InvalidArgument" {
			err = fmt.Errorf("%w. %s", err, targetAdvice)
		}
	case !s.Has("ignore-existing"):
		err = errors.New("an overlapping rule already exists: add --ignore-existing")
	}
	if err != nil {
		return err
	}
	return s.report(fields{"arn": given.Queue}, "Successfully added %s", given.Queue)
}

func listEvents(s *session, p place) error {
	stored, given, err := s.readEvents(p)
	for _, r := range stored.Queues {
		if err != nil || given.Queue != "" && given.Queue != r.Queue {
			continue
		}
		var filters string
		for _, f := range r.Filters {
			filters += fmt.Sprintf("%s=%q", strings.ToLower(f.Name), f.Value)
		}
		err = s.report(fields{"id": r.ID, "arn": r.Queue, "event": r.Event, "prefix": r.filter("prefix"), "suffix": r.filter("suffix")},
			"%s   %s   Filter: %s", r.Queue, strings.Join(r.Event, ","), filters)
	}
	return err
}

func removeEvents(s *session, p place) error {
	stored, given, err := s.readEvents(p)
	switch {
	case err != nil:
		return err
	case given.Queue == "" && !s.Has("force"):
		return errors.New("name an ARN, or add --force to remove all rules")
	case given.Queue == "":
		stored = notifications{}
	case !slices.ContainsFunc(stored.Queues, given.equals):
		return errors.New("no rule matches: repeat the --event, --prefix and --suffix that `mc event ls` shows")
	default:
		stored.Queues = slices.DeleteFunc(stored.Queues, given.equals)
	}
	if err := p.configure("notification", stored); err != nil {
		return err
	}
	return s.report(fields{"arn": given.Queue}, "Successfully removed %s", given.Queue)
}
