package s3gw

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// Nothing that a request says may be ignored: every member of every request that the AWS
// SDK can send has a fate here (bucketFates, objectFates). A new version of the SDK with
// a new member or operation fails these tests until somebody decides.

// fate says what becomes of a member of a request, or of all that is below it. One of the
// functions below makes it.
type fate struct {
	test   string // that shows what the member changes
	reader string // the operation that returns the member as it was put
	code   string // with which value is rejected
	value  any    // nil: any value
	reason string // why the member can be ignored
}

// judged: a test of the gateway shows what other values of the member change.
func judged(test string) fate { return fate{test: test} }

// kept: the operation reader returns the member as it was put. The samples of the operation must have it.
func kept(reader string) fate { return fate{reader: reader} }

// refused: the member is rejected, whatever its value.
func refused(code string) fate { return fate{code: code} }

// rejects: the member is evaluated, so that this value is rejected.
func rejects(code string, value any) fate { return fate{code: code, value: value} }

// harmless: nothing that is stored, done or returned could depend on the member.
func harmless(reason string) fate { return fate{reason: reason} }

// fates are those of the members of one operation, by path: "Rule.Days" is the member
// Days of the member Rule. A path is for everything below it, too.
type fates map[string]fate

// commonFates are of members that mean the same in every operation that has them.
var commonFates = fates{
	"Bucket":              judged("TestEveryRouteIsServed"),
	"Key":                 judged("TestEveryRouteIsServed"),
	"VersionId":           rejects("InvalidArgument", "x"),
	"ExpectedBucketOwner": rejects("AccessDenied", "999999999999"),
	"ContentMD5":          rejects("InvalidDigest", "x"),
	"ChecksumAlgorithm":   judged("TestRefusedBodies"),
	"RequestPayer":        harmless("nobody pays for requests"),
}

func isUndecided(op string) bool { return slices.Contains(undecidedObjects, op) }

// fateOf returns the fate of a member and the path under which it stands.
func fateOf(op, member string) (f fate, path string, ok bool) {
	for path = member; path != ""; path = path[:max(strings.LastIndexByte(path, '.'), 0)] {
		for _, list := range []fates{bucketFates[op], objectFates[op], commonFates} {
			if f, ok = list[path]; ok {
				return f, path, true
			}
		}
	}
	return f, "", false
}

// inputs returns the type of each operation's input in the SDK.
func inputs() map[string]reflect.Type {
	out := map[string]reflect.Type{}
	client := reflect.TypeFor[*awss3.Client]()
	for i := range client.NumMethod() {
		m := client.Method(i)
		if m.Type.NumIn() > 2 && m.Type.In(2).Kind() == reflect.Pointer && strings.HasSuffix(m.Type.In(2).Elem().Name(), "Input") {
			out[m.Name] = m.Type.In(2).Elem()
		}
	}
	return out
}

// leaf is a member that has a value and not members of its own.
type leaf struct {
	path string
	kind reflect.Type
}

func leavesOf(t reflect.Type, prefix string) (list []leaf) {
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() {
			continue
		}
		inner := f.Type
		for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		if inner.Kind() == reflect.Struct && inner != reflect.TypeFor[time.Time]() {
			list = append(list, leavesOf(inner, prefix+f.Name+".")...)
		} else {
			list = append(list, leaf{prefix + f.Name, inner})
		}
	}
	return list
}

// servedOps are the operations of the SDK that have a route.
func servedOps(t *testing.T) map[string]reflect.Type {
	ops := inputs()
	if len(ops) < 100 {
		t.Fatalf("the SDK has %d operations", len(ops))
	}
	for op := range ops {
		if !slices.ContainsFunc(routes, func(r route) bool { return r.op == op }) {
			delete(ops, op)
		}
	}
	return ops
}

var testName = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// testNames are the tests of the gateway.
func testNames(t *testing.T) map[string]bool {
	files, err := filepath.Glob("*_test.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	names := map[string]bool{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range testName.FindAllSubmatch(text, -1) {
			names[string(m[1])] = true
		}
	}
	return names
}

// TestEveryMemberHasAFate: somebody decided about every member, and nothing else.
func TestEveryMemberHasAFate(t *testing.T) {
	if testing.Short() {
		t.Skip("tries every member of every operation")
	}
	t.Parallel()
	ops, tests := servedOps(t), testNames(t)
	for op, in := range ops {
		if isUndecided(op) {
			continue
		}
		used := map[string]bool{}
		for _, m := range leavesOf(in, "") {
			f, path, ok := fateOf(op, m.path)
			if !ok {
				t.Errorf("%s: nobody decided what becomes of %s", op, m.path)
			}
			if f.test != "" && !tests[f.test] {
				t.Errorf("%s: %s names the test %s, which is not there", op, m.path, f.test)
			}
			used[path] = true
		}
		for _, list := range []fates{bucketFates[op], objectFates[op]} {
			for path := range list {
				if !used[path] {
					t.Errorf("%s has no member %s", op, path)
				}
			}
		}
	}
	for _, list := range []map[string]fates{bucketFates, objectFates} {
		for op := range list {
			if ops[op] == nil {
				t.Errorf("%s is no operation that is served", op)
			}
		}
	}
}

// sendInput sends a request of the SDK.
func (g *gateway) sendInput(op string, in any) (out any, err error) {
	results := reflect.ValueOf(g.sdk()).MethodByName(op).Call([]reflect.Value{reflect.ValueOf(context.Background()), reflect.ValueOf(in)})
	err, _ = results[1].Interface().(error)
	return results[0].Interface(), err
}

// samplesOf returns good requests: those that the operation has among the samples, or
// one that names a bucket and a key.
func (g *gateway) samplesOf(t *testing.T, op string) []any {
	if samples[op] != nil {
		return samples[op](t, g)
	}
	in := reflect.New(inputs()[op])
	for name, value := range map[string]string{"Bucket": "bucket", "Key": "key", "Id": "id"} {
		if f := in.Elem().FieldByName(name); f.IsValid() {
			f.Set(reflect.ValueOf(&value))
		}
	}
	return []any{in.Interface()}
}

// set gives a request the member, and all that it stands in. A nil value is any one.
func (l *leaf) set(in any, value any) {
	at := settable(reflect.ValueOf(in))
	for name := range strings.SplitSeq(l.path, ".") {
		at = settable(at.FieldByName(name))
	}
	if value == nil {
		value = anyValue(l.kind)
	}
	at.Set(reflect.ValueOf(value).Convert(l.kind))
}

// settable follows pointers and the first elements of lists. What is not there is made.
func settable(v reflect.Value) reflect.Value {
	for {
		switch {
		case v.Kind() == reflect.Pointer && v.IsNil():
			v.Set(reflect.New(v.Type().Elem()))
		case v.Kind() == reflect.Slice && v.Len() == 0:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		case v.Kind() == reflect.Pointer:
			v = v.Elem()
		case v.Kind() == reflect.Slice:
			v = v.Index(0)
		default:
			return v
		}
	}
}

// choices are values of members that the SDK wants and that are one of several types.
var choices = map[reflect.Type]any{
	reflect.TypeFor[io.Reader]():              strings.NewReader("x"),
	reflect.TypeFor[types.ObjectEncryption](): &types.ObjectEncryptionMemberSSEKMS{Value: types.SSEKMSEncryption{KMSKeyArn: aws.String("x")}},
}

func anyValue(t reflect.Type) any {
	if _, isEnum := t.MethodByName("Values"); isEnum {
		values := reflect.Zero(t).MethodByName("Values")
		return values.Call(nil)[0].Index(0).Interface()
	}
	if v := choices[t]; v != nil {
		return v
	}
	switch t.Kind() {
	case reflect.Struct:
		return time.Now().Add(48 * time.Hour).Truncate(24 * time.Hour)
	case reflect.Bool:
		return true
	case reflect.Int32, reflect.Int64:
		return 1
	}
	return "x"
}

// TestMembersMeetTheirFate: what should be rejected is rejected, and what is kept comes back.
func TestMembersMeetTheirFate(t *testing.T) {
	if testing.Short() {
		t.Skip("tries every member of every operation")
	}
	t.Parallel()
	for op, in := range servedOps(t) {
		if isUndecided(op) {
			continue
		}
		t.Run(op, func(t *testing.T) {
			t.Parallel()
			g, leaves := startForMembers(t), leavesOf(in, "")
			for i := range leaves {
				if f, path, _ := fateOf(op, leaves[i].path); f.code != "" {
					g.checkRejection(t, op, &leaves[i], f, path)
				}
			}
			g.meetReader(t, op, leaves)
		})
	}
}

// checkRejection adds the member to a valid request, and sends that.
func (g *gateway) checkRejection(t *testing.T, op string, l *leaf, f fate, path string) {
	in := g.samplesOf(t, op)[0]
	for _, other := range leavesOf(reflect.TypeOf(in).Elem(), "") { // the SDK wants some of its neighbours
		if strings.HasPrefix(other.path, path+".") {
			other.set(in, nil)
		}
	}
	l.set(in, f.value)
	_, err := g.sendInput(op, in)
	if got := codeOf(err); got != f.code && (err == nil || !strings.HasPrefix(op, "Head")) { // HEAD has no code
		t.Errorf("%s with the member %s: %s, want %s", op, l.path, got, f.code)
	}
}

// meetReader sends the samples and reads again what is kept of them.
func (g *gateway) meetReader(t *testing.T, op string, leaves []leaf) {
	seen := map[string]bool{}
	for _, sample := range g.samplesOf(t, op) {
		sent := false
		for i := range leaves {
			path := leaves[i].path
			f, _, _ := fateOf(op, path)
			put := valuesAt(reflect.ValueOf(sample), strings.Split(path, "."))
			if f.reader == "" || len(put) == 0 {
				continue
			}
			if !sent {
				if _, err := g.sendInput(op, sample); err != nil {
					t.Fatalf("%s of a sample: %v", op, err)
				}
				sent = true
			}
			seen[path] = true
			question := g.samplesOf(t, f.reader)[0]
			(&leaf{path: "Bucket", kind: reflect.TypeFor[string]()}).set(question, valuesAt(reflect.ValueOf(sample), []string{"Bucket"})[0])
			out, err := g.sendInput(f.reader, question)
			if err != nil {
				t.Fatalf("%s: %v", f.reader, err)
			}
			if got := returned(reflect.ValueOf(out), path); !reflect.DeepEqual(got, put) {
				t.Errorf("%s was sent with %s = %v; %s answers %v", op, path, put, f.reader, got)
			}
		}
	}
	for i := range leaves {
		if f, _, _ := fateOf(op, leaves[i].path); f.reader != "" && !seen[leaves[i].path] {
			t.Errorf("%s: no sample has %s", op, leaves[i].path)
		}
	}
}

// returned finds a member of a request in a response, where it may stand further out.
func returned(out reflect.Value, path string) []any {
	names := strings.Split(path, ".")
	for len(names) > 1 && !out.Elem().FieldByName(names[0]).IsValid() {
		names = names[1:]
	}
	return valuesAt(out, names)
}

// valuesAt returns the values of a member: several where it stands in a list.
func valuesAt(v reflect.Value, names []string) (list []any) {
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil():
		return nil
	case v.Kind() == reflect.Pointer:
		return valuesAt(v.Elem(), names)
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			list = append(list, valuesAt(v.Index(i), names)...)
		}
		return list
	case len(names) > 0:
		if f := v.FieldByName(names[0]); f.IsValid() {
			return valuesAt(f, names[1:])
		}
		return nil
	case v.Kind() == reflect.String && v.Type() != reflect.TypeFor[string]() && v.Len() == 0:
		return nil // an enumeration that is not set
	}
	return []any{v.Interface()}
}

// startForMembers serves a gateway with what the samples need.
func startForMembers(t *testing.T) *gateway { return startEncrypted(t, true) }

// TestOperationsWithoutARoute: what the SDK can ask for and the gateway lacks is rejected.
func TestOperationsWithoutARoute(t *testing.T) {
	t.Parallel()
	g, served := startForMembers(t), servedOps(t)
	for op, in := range inputs() {
		if served[op] != nil || elsewhere[op] != "" {
			continue
		}
		question := reflect.New(in).Interface()
		for _, l := range leavesOf(in, "") {
			if l.path != "VersionId" && l.path != "ExpectedBucketOwner" && (l.kind.Kind() != reflect.Interface || choices[l.kind] != nil) { // these two are rejected before
				l.set(question, nil)
			}
		}
		(&leaf{path: "Bucket", kind: reflect.TypeFor[string]()}).set(question, "bucket")
		if _, err := g.sendInput(op, question); codeOf(err) != cmp.Or(sharedRoutes[op], "NotImplemented") {
			t.Errorf("%s: %v", op, err)
		}
	}
}

// sharedRoutes are operations that share the route of another one.
var sharedRoutes = map[string]string{
	"GetBucketAnalyticsConfiguration": "NoSuchConfiguration", "GetBucketInventoryConfiguration": "NoSuchConfiguration",
	"GetBucketMetricsConfiguration": "NoSuchConfiguration", "GetBucketIntelligentTieringConfiguration": "NoSuchConfiguration",
}

// elsewhere are operations of the SDK that no S3 endpoint for general purpose buckets has.
var elsewhere = map[string]string{
	"ListDirectoryBuckets":   "of the endpoint of directory buckets",
	"WriteGetObjectResponse": "of the endpoint of Object Lambda",
}
