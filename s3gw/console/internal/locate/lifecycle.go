package locate

import (
	"encoding/xml"
	"errors"
	"io"
	"slices"
	"strings"

	"ashlar/s3gw/s3"
)

// Lifecycle is Policy for a lifecycle configuration whose transitions may use the classes.
func Lifecycle(doc string, classes []string, message string) (line int, detail string) {
	root, err := readXML(doc)
	if syntax, ok := errors.AsType[*xml.SyntaxError](err); ok {
		return syntax.Line, "This is not valid XML: " + syntax.Msg
	}
	if err != nil {
		return 0, message
	}
	for _, minio := range []bool{false, true} {
		check := func(text string) error { _, err := s3.ParseLifecycleFor([]byte(text), minio, classes); return err }
		want := s3.Classify(check(doc))
		if want == nil || want.Text() != message {
			continue
		}
		fails := func(text string) bool { err := check(text); return err != nil && err.Error() == want.Error() }
		if want.Err != nil {
			message = "This does not fit the schema: " + want.Err.Error()
		}
		e := narrow(doc, message, root, fails)
		if e.start == root.start { // rules conflict: find the first that completes the conflict
			if at, _ := slices.BinarySearchFunc(root.children, 0, func(rule element, _ int) int {
				if fails(doc[:rule.end] + root.close) {
					return 1
				}
				return -1
			}); at < len(root.children) {
				e = root.children[at]
			}
		}
		return e.line(doc, ""), message
	}
	return 0, message
}

// Bounds of what is searched. They are above those of any valid configuration that fits a form.
const depthMax, nameBytesMax, elementsMax = 8, 64, 50_000

func readXML(doc string) (element, error) {
	d, open := xml.NewDecoder(strings.NewReader(doc)), []element{{}}
	for count := 0; ; {
		start := int(d.InputOffset())
		token, err := d.Token()
		if err == io.EOF && len(open[0].children) > 0 {
			return open[0].children[0], nil
		}
		if err != nil {
			return element{}, err
		}
		switch t := token.(type) {
		case xml.StartElement:
			count++
			if count > elementsMax || len(open) > depthMax || len(t.Name.Local) > nameBytesMax {
				return element{}, errors.New("the document is too complex")
			}
			open = append(open, element{start: start, open: "<" + t.Name.Local + ">", close: "</" + t.Name.Local + ">"})
		case xml.EndElement:
			e, parent := open[len(open)-1], &open[len(open)-2]
			e.end = int(d.InputOffset())
			parent.children, open = append(parent.children, e), open[:len(open)-1]
		}
	}
}
