package s3

import (
	"fmt"
	"time"

	"ashlar/s3gw/store"
)

// badValue is the error for an element whose text is no value of its type.
func badValue(element, text, want string) *Error {
	return E(MalformedXML, fmt.Sprintf("%s is %.40q: want %s.", element, text, want))
}

// What badValue wants.
const (
	wantBytes = "a number of bytes from 0 to 9223372036854775807"
	wantDate  = "a date up to the year 9999, such as 2030-01-31T00:00:00Z"
)

// tooLate is the message for a date that is past 9999 in UTC.
func tooLate(field string) string { return field + " must not be later than 9999-12-31T23:59:59Z." }

// RetainUntil prints the end of a retention as Timestamp does, with more digits if it has
// any: a client that sends the date back must not shorten the retention.
func RetainUntil(l store.Lock) string {
	if l.Until.Nanosecond()%1e6 != 0 {
		return l.Until.UTC().Format(time.RFC3339Nano)
	}
	return Timestamp(l.Until)
}
