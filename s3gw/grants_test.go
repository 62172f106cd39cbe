package s3gw

import "testing"

func TestMalformedACLsWhereACLsAreDisabled(t *testing.T) {
	g := startReal(t, "bucket")
	g.ask(t, "PUT", "/bucket/k", "x", nil, 200)
	const everybody = `uri="http://acs.amazonaws.com/groups/global/AllUsers"`
	for _, c := range []struct {
		headers    fields
		body, code string
	}{
		{fields{"X-Amz-Grant-Write": `fakekey="1234"`}, "", "InvalidArgument"},
		{fields{"X-Amz-Grant-Write": `uri="http://acs.amazonaws.com/groups/s3/FakeGroup"`}, "", "InvalidArgument"},
		{fields{"X-Amz-Grant-Read": everybody, "X-Amz-Acl": "private"}, "", "InvalidRequest"},
		{fields{"X-Amz-Acl": "private"}, "<AccessControlPolicy/>", "UnexpectedContent"},
		{nil, "<AccessControlPolicy/>", "MalformedACLError"},
		{fields{"X-Amz-Grant-Read": everybody}, "", "AccessControlListNotSupported"},
	} {
		for _, target := range []string{"/bucket?acl", "/bucket/k?acl"} {
			g.do(t, testCall{method: "PUT", target: target, headers: c.headers, body: c.body}).want(t, 400, c.code)
		}
	}
}
