package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// campaign is an entry of the list, which explains the fields.
type campaign struct {
	Name, Command, Size, Full, Queue string
	Needs                            []string
}

// scratch is the variable that names a new directory beside the campaign's log.
const scratch = "SCRATCH"

var (
	validName    = regexp.MustCompile(`^[a-z0-9-]+$`)
	variable     = regexp.MustCompile(`\$[A-Z_]+`)
	ownVariables = []string{scratch, "SIZE", "SEED", "SEEDS"}
	// goTest matches the start of a test command, with the variables that it sets and its build tags.
	goTest = regexp.MustCompile(`^((?:\w+=\S+ )*go test )(?:-tags (\S+) )?`)
)

func parseList(text []byte) ([]campaign, error) {
	var file struct{ Campaign []campaign }
	if err := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(&file); err != nil {
		return nil, fmt.Errorf("%s: %w", listFile, err)
	}
	if len(file.Campaign) == 0 {
		return nil, fmt.Errorf("%s has no campaign", listFile)
	}
	seen := map[string]bool{}
	for _, c := range file.Campaign {
		if !validName.MatchString(c.Name) || seen[c.Name] || c.Command == "" {
			return nil, fmt.Errorf("%s: give %q a unique name and a command", listFile, c.Name)
		}
		if !c.acceptsSize(c.Size) || !c.acceptsSize(c.Full) {
			return nil, fmt.Errorf("%s: the sizes of %s do not fit its command", listFile, c.Name)
		}
		if c.Queue != queueAlone && !slices.Contains(concurrentQueues, c.Queue) {
			return nil, fmt.Errorf("%s: %s has the unknown queue %q", listFile, c.Name, c.Queue)
		}
		seen[c.Name] = true
	}
	return file.Campaign, nil
}

func (c campaign) acceptsSize(size string) bool {
	if strings.Contains(c.Command, "$SEEDS") {
		count, err := strconv.Atoi(size)
		return err == nil && count > 0
	}
	return strings.Contains(c.Command, "$SIZE") == (size != "")
}

// resolved returns the campaign with its size, its seeds and the build tag in the command.
func (c campaign) resolved(full bool, seed int) campaign {
	size := c.Size
	if full {
		size = c.Full
		c.Queue = queueAlone // the manual's figures come from these runs
	}
	count, _ := strconv.Atoi(size) // parseList has checked it, if it is used
	seeds := fmt.Sprintf("%d-%d", seed, seed+count-1)
	c.Command = strings.ReplaceAll(c.Command, "$SIZE", size) // a size may use the seed
	c.Command = strings.NewReplacer("$SEEDS", seeds, "$SEED", strconv.Itoa(seed)).Replace(c.Command)
	if start := goTest.FindStringSubmatch(c.Command); start != nil {
		tags := strings.TrimSuffix("integration,"+start[2], ",")
		c.Command = fmt.Sprintf("RAPID_SEED=%d %s-tags %s %s", seed, start[1], tags, c.Command[len(start[0]):])
	}
	return c
}

// variables returns those that the arguments must give.
func (c campaign) variables() (names []string) {
	for _, use := range variable.FindAllString(c.Command, -1) {
		if !slices.Contains(ownVariables, use[1:]) {
			names = append(names, use[1:])
		}
	}
	return names
}

// lacks returns what the user must do before the campaign can run, or "".
func (c campaign) lacks(values map[string]string) string {
	for _, name := range c.variables() {
		if values[name] == "" {
			return "give " + name + "=VALUE"
		}
	}
	var missing []string
	for _, program := range c.Needs {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, program)
		}
	}
	if len(missing) > 0 {
		return "install " + strings.Join(missing, ", ")
	}
	return ""
}

// choose returns the named campaigns, or all, and the values of variables. It takes none from the
// environment, where a name such as MC may be meant for something else.
func choose(list []campaign, args []string) (chosen []campaign, values map[string]string, err error) {
	values = map[string]string{}
	for _, arg := range args {
		if name, value, ok := strings.Cut(arg, "="); ok {
			if !slices.ContainsFunc(list, func(c campaign) bool { return slices.Contains(c.variables(), name) }) {
				return nil, nil, fmt.Errorf("no campaign has the variable %s: see %s", name, listFile)
			}
			values[name] = value
			continue
		}
		named := func(c campaign) bool { return c.Name == arg }
		at := slices.IndexFunc(list, named)
		if at < 0 {
			return nil, nil, fmt.Errorf("no campaign is called %q: see %s", arg, listFile)
		}
		if !slices.ContainsFunc(chosen, named) {
			chosen = append(chosen, list[at])
		}
	}
	if chosen == nil {
		chosen = list
	}
	return chosen, values, nil
}
