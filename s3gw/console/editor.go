package console

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
)

// document is a policy or a lifecycle configuration in the editor.
type document struct {
	Title, Hint string
	// New asks for a Name.
	New                bool
	Name               string
	MaySave, MayDelete bool

	// read returns "" if there is no document yet; the editor then starts with example.
	read    func() (string, error)
	example string
	write   func(text string) error
	remove  func() error
	indent  func(text string) string
	// locate returns the line that the gateway's message is about, or 0, and a message for people.
	locate func(text, message string) (int, string)
}

type editorPage struct {
	document
	Action, Text string
	// Was is the fingerprint of the stored document.
	Was string
	// Line is marked, unless it is 0.
	Line    int
	Excerpt string
}

// fingerprint lets a form notice a change since it was opened. S3 and IAM have no conditional
// writes of documents, so two forms that are saved at the same moment can still overlap.
func fingerprint(text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%.12x", sha256.Sum256([]byte(text)))
}

// edit shows, saves or deletes a document. After an error the editor keeps what was typed.
func (v *visit) edit(d document) error {
	if v.r.PostForm.Has("delete") {
		if v.asks() {
			return v.confirm(confirmation{Title: "Delete this document?", Names: []string{d.Title}, Text: "It stops applying within seconds, and cannot be restored.", Button: "Delete"})
		}
		if err := d.remove(); err != nil {
			return err
		}
		return v.finish(v.back, "deleted")
	}
	stored, err := d.read()
	p := editorPage{document: d, Action: v.r.URL.RequestURI()}
	if v.r.Method == http.MethodGet {
		if err != nil {
			return err
		}
		p.Text, p.Was = d.indent(cmp.Or(stored, d.example)), fingerprint(stored)
		return v.page("editor", d.Title, p)
	}
	p.Text, p.Was = strings.ReplaceAll(v.r.PostForm.Get("text"), "\r\n", "\n"), v.field("was")
	switch {
	case err != nil:
	case d.New && stored != "":
		err = conflict("A policy with this name exists. Choose another name.")
	case p.Was != fingerprint(stored):
		p.Was, err = fingerprint(stored), conflict("Somebody has changed this document since you opened it. Save again to replace their version.")
	default:
		if err = d.write(p.Text); err == nil {
			return v.finish(v.back, "saved")
		}
		err = p.mark(failureOf(err))
	}
	return v.pageWith(err, "editor", d.Title, p)
}

func (p *editorPage) mark(f *failure) error {
	if f.status != http.StatusBadRequest && f.status != http.StatusNotImplemented {
		return f
	}
	line, message := p.locate(p.Text, f.message)
	for text := range strings.SplitSeq(p.Text, "\n") {
		if line > p.Line {
			p.Line, p.Excerpt = p.Line+1, text
		}
	}
	if p.Line == 0 {
		return f
	}
	p.Excerpt = fmt.Sprintf("%.200s", strings.TrimSpace(p.Excerpt))
	return badRequest(fmt.Sprintf("Line %d: %s", p.Line, message))
}
