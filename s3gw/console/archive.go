package console

import (
	"archive/zip"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
)

const (
	// A ZIP file's directory stays in memory until the end, so a user gets one archive
	// with more than smallArchiveMax objects at a time.
	smallArchiveMax = entriesMax
	// omissionsName lists what could not be read, in at most omissionsBytesMax.
	omissionsName     = "NOT-DOWNLOADED.txt"
	omissionsBytesMax = 1 << 20
)

// archive streams a selection as a ZIP file.
func (v *visit) archive() error {
	s, err := v.selection()
	if err != nil {
		return err
	}
	if len(s.items) == 1 && s.items[0].ETag != "" {
		return v.redirect(link("/download", "bucket", s.bucket, "key", s.items[0].Key))
	}
	t, err := v.count(s)
	if err != nil {
		return err
	}
	if t.objects > countedMax {
		return errArchiveSize
	}
	if t.objects > smallArchiveMax {
		ctx, cancel := context.WithTimeout(v.r.Context(), time.Second)
		defer cancel()
		done, err := v.archiving.enter(ctx, v.id.ARN)
		if err != nil {
			return &failure{status: http.StatusTooManyRequests, message: "You are downloading another large selection. Try again when it is complete."}
		}
		defer done()
	}
	z := &zipFile{browser: v.w, name: path.Base(s.bucket+"/"+s.folder) + ".zip", taken: map[string]bool{}}
	if z.expected, err = v.fileNames(s); err != nil {
		return err
	}
	if err = v.fill(z, s); err != nil && z.w != nil {
		panic(http.ErrAbortHandler) // the browser must not take a part for the whole
	}
	return err
}

var errArchiveSize = badRequest("A download holds at most " + counted(countedMax, "object") + ". Select fewer, or use an S3 client.")

// fileNames returns those that a selection has in a ZIP file, sorted.
func (v *visit) fileNames(s selection) (names []string, err error) {
	for e, err := range v.objects(s, "") {
		if len(names) == countedMax {
			err = errArchiveSize
		}
		if err != nil {
			return nil, err
		}
		names = append(names, s.fileName(e))
	}
	slices.Sort(names)
	return names, nil
}

func (s selection) fileName(e entry) string {
	return fileName(strings.TrimPrefix(e.Key, s.folder), e.Size == 0)
}

func (v *visit) fill(z *zipFile, s selection) error {
	var omissions []byte
	var first error
	omitted := 0
	for e, err := range v.objects(s, "") {
		if len(z.taken) >= countedMax { // it has grown since it was counted
			err = errArchiveSize
		}
		if err = cmp.Or(err, v.r.Context().Err()); err != nil {
			return err
		}
		m := &zipMember{file: z, name: s.fileName(e)}
		err = v.patiently(func() error {
			m.attachment = attachment{response: response{header: http.Header{}}, browser: v.w}
			v.send(request{method: http.MethodGet, target: target{s.bucket, e.Key}}, m)
			return m.err()
		})
		if m.failed != nil || m.status >= http.StatusInternalServerError {
			return cmp.Or(m.failed, err)
		}
		if err != nil {
			omitted, first = omitted+1, cmp.Or(first, err)
			if len(omissions) < omissionsBytesMax {
				omissions = fmt.Appendf(omissions, "%q: %v\n", e.Key, err)
			}
		}
	}
	if z.w == nil {
		return cmp.Or(first, errSelection)
	}
	if omitted > 0 {
		w, err := z.create(omissionsName, v.Clock())
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "This archive lacks %s, starting with:\n%s", counted(omitted, "object"), omissions) // Close reports a failed write
	}
	return z.w.Close()
}

// fileName turns a key into a path that stays inside the folder into which it is unpacked.
func fileName(key string, empty bool) string {
	parts := strings.Split(strings.ReplaceAll(withoutInvisible(key), `\`, "_"), "/")
	for i, part := range parts {
		isFolder := empty && part == "" && i > 0 && i == len(parts)-1
		isDrive := i == 0 && len(part) > 1 && part[1] == ':'
		if strings.Trim(part, ". ") == "" && !isFolder || isDrive {
			parts[i] = "_" + part
		}
	}
	return strings.Join(parts, "/")
}

// zipFile starts the response with its first member, so that an earlier error can be a page.
type zipFile struct {
	browser http.ResponseWriter
	name    string
	w       *zip.Writer
	taken   map[string]bool
	// expected are the sorted names of all members, also of later ones: "out" precedes "out/part".
	expected []string
}

func (z *zipFile) create(name string, modified time.Time) (io.Writer, error) {
	if z.w == nil {
		saveAs(z.browser.Header(), z.name)
		z.w = zip.NewWriter(z.browser)
	}
	return z.w.CreateHeader(&zip.FileHeader{Name: z.claim(name), Modified: modified})
}

// claim returns a name that no other file has, and that is no folder. The name of a folder's own
// entry ends with a slash, and may repeat.
func (z *zipFile) claim(name string) string {
	for end := 0; end < len(name); end++ {
		if name[end] == '/' && z.taken[name[:end]] { // the folder is newer than the listing
			name = name[:end] + "~" + name[end:]
		}
	}
	for !strings.HasSuffix(name, "/") && (z.taken[name] || z.isFolder(name)) {
		name += fmt.Sprintf("~%d", len(z.taken))
	}
	z.taken[name] = true
	if at, known := slices.BinarySearch(z.expected, name); !known {
		z.expected = slices.Insert(z.expected, at, name)
	}
	return name
}

func (z *zipFile) isFolder(name string) bool {
	at, _ := slices.BinarySearch(z.expected, name+"/")
	return at < len(z.expected) && strings.HasPrefix(z.expected[at], name+"/")
}

// zipMember streams the response to a GET into the file.
type zipMember struct {
	attachment
	file    *zipFile
	name    string
	content io.Writer
	failed  error
}

func (m *zipMember) WriteHeader(status int) {
	m.status = status
	if status == http.StatusOK {
		modified, _ := http.ParseTime(m.header.Get("Last-Modified"))
		m.content, m.failed = m.file.create(m.name, modified)
	}
}

func (m *zipMember) Write(p []byte) (n int, err error) {
	if m.status != http.StatusOK {
		return m.response.Write(p)
	}
	if m.failed == nil {
		n, m.failed = m.content.Write(p)
	}
	return n, m.failed
}
