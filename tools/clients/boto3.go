package main

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

//go:embed boto3_checks.py
var boto3Program []byte

// pythonWithBoto3 returns the first Python that can import boto3.
func (s *suite) pythonWithBoto3() (string, error) {
	candidates := []string{"python3", "/usr/bin/python3"}
	if s.python != "" {
		candidates = []string{s.python}
	}
	for _, python := range candidates {
		if out, err := s.command(nil, python, "-c", "import boto3, sys; print('boto3', boto3.__version__, 'Python', sys.version.split()[0])"); err == nil {
			fmt.Fprintf(s.out, "# boto3: %s", out)
			return python, nil
		}
	}
	return "", errors.New("no Python has boto3: apt-get install python3-boto3")
}

// checkBoto3 runs the Python program, which prints a line for every check.
func (s *suite) checkBoto3() {
	python, err := s.pythonWithBoto3()
	if err != nil {
		s.check("is installed", err)
		return
	}
	program := filepath.Join(s.dir, "boto3_checks.py")
	if err := os.WriteFile(program, boto3Program, 0o600); err != nil {
		s.check("starts", err)
		return
	}
	arguments := []string{"-u", "-W", "ignore", program, s.endpoint, s.bucket("b"), s.tree, s.dir}
	for _, f := range s.files {
		arguments = append(arguments, f.path)
	}
	s.checksOf(nil, python, arguments...)
	s.boto3Inventory(python)
}
