package minioadmin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/s3"
)

// minioCode is the field of an error with the code that MinIO has for it. Clients compare some of them.
const minioCode = "MinIOCode"

func coded(code s3.Code, atMinIO, format string, args ...any) error {
	return s3.E(code, fmt.Sprintf(format, args...)).With(minioCode, atMinIO)
}

var (
	// errVersion goes out with status 426, after which newer clients try version 3.
	errVersion = coded(s3.InvalidRequest, "XMinioAdminVersionMismatch", "Ashlar supports version 3 of the admin API. Use mc from 2021 or later.")
	// errNoChange makes mc succeed.
	errNoChange = coded(s3.InvalidRequest, "XMinioAdminPolicyChangeAlreadyApplied", "The policy change is already in effect.")
	// errRaced has the request begin again.
	errRaced error = s3.E(s3.SlowDown, "Other requests keep changing the same user, group or policy. Try again.")
)

func errNoSuch(sort directory.Sort, name string) error {
	if sort == directory.Group {
		return coded(s3.NoSuchEntity, "XMinioAdminNoSuchGroup", "The group %.200q does not exist.", name)
	}
	return coded(s3.NoSuchEntity, "XMinioAdminNoSuchUser", "The user %.200q does not exist.", name)
}

// errDisabledParent has the code of a missing user, as at MinIO.
func errDisabledParent(name string) error {
	return coded(s3.NoSuchEntity, "XMinioAdminNoSuchUser", "The user %.200q is disabled. Enable it before you add a service account.", name)
}

func errNoPolicy(name string) error {
	return coded(s3.NoSuchEntity, "XMinioAdminNoSuchPolicy", "The policy %.200q does not exist.", name)
}

func errNoAccount(id string) error {
	return coded(s3.NoSuchEntity, "XMinioInvalidIAMCredentials", "The service account %.200q does not exist.", id)
}

func invalid(format string, args ...any) error {
	return coded(s3.InvalidArgument, "XMinioAdminInvalidArgument", format, args...)
}

func is(err error, code s3.Code) bool { return err != nil && s3.Classify(err).Code == code }

// confirmGone is for the error of a removal. It says that nothing is there only if a recovery would agree.
func (c *call) confirmGone(err error) error {
	if !is(err, s3.NoSuchEntity) {
		return err
	}
	return cmp.Or(c.Directory.ConfirmSaved(c.ctx), err)
}

// racedIfExists is for the creation of something that did not exist a moment ago.
func racedIfExists(err error) error {
	if is(err, s3.EntityAlreadyExists) {
		return errRaced
	}
	return err
}

// TraceRefusal returns the body for a request of mc admin trace, and nil for any other. That command
// discards the body of an error, so this one is a trace with one record, and needs the status 200.
// mc prints the record, and fails when the trace ends.
func TraceRefusal(method, path string, now time.Time) []byte {
	if method != http.MethodGet || path != "/minio/admin/v3/trace" {
		return nil
	}
	const ofSystem = 1 // the type of record that mc prints without request and response
	body, _ := json.Marshal(map[string]any{"type": ofSystem, "nodename": "Ashlar", "funcname": "trace", "time": now.UTC(),
		"error": "mc admin trace is not supported by Ashlar. Use `ashlar trace`."}) // plain values
	return body
}

// Refusal returns the status and the body of the response to a failed request.
func Refusal(e *s3.Error, requestID string) (status int, body []byte) {
	status, code := e.Code.Status(), e.Code.String()
	for _, f := range e.Fields {
		if f.Name == minioCode {
			code = f.Value
		}
	}
	if code == "XMinioAdminVersionMismatch" {
		status = http.StatusUpgradeRequired
	}
	message := e.Text()
	if e.Code == s3.AccessDenied && !strings.HasPrefix(message, "Access Denied") { // scripts search for these words
		message = "Access Denied. " + message
	}
	body, _ = json.Marshal(map[string]string{"Code": code, "Message": message, "RequestId": requestID}) // strings
	return status, body
}
