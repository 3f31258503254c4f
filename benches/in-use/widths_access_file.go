package main

import (
	"fmt"
	"os"
	"strings"
)

// Parts of command lines.
const (
	accessFile  = "DIR/access.yaml"
	asRoot      = " --user " + rootUser + ":" + rootUser
	applyAccess = "auth apply " + accessFile + asRoot
)

// Setstone allows 10,000 users and as many roles, and fillWithUsers adds two of each.
const declaredUsers = 9998

// accessFileFixture returns the commands that keep users and roles in a file.
func accessFileFixture() fixture {
	return fixture{unit: "users", small: 20, large: 200, fit: atMost(declaredUsers), fill: fillWithAccessFile, rows: []widthRow{
		{"cmd-auth-apply", growingJob, func(s *subject, _ int) {
			s.timeOnce(func() int { s.runTool("", s.setstoneTool(applyAccess)...); return 0 })
			s.runUntimed(applyAccess + " --dry-run --check")
		}},
		{"cmd-auth-apply-again", growingJob, applyWithoutChange},
		{"cmd-auth-export", growingJob, func(s *subject, _ int) {
			s.runUntimed(applyAccess)
			s.timePrinting("auth export" + asRoot)
		}},
	}}
}

// fillWithAccessFile turns authentication on, and writes accessFile. Each of its n users has a password file, and a
// role with two permissions. It has no limits, which etcd lacks.
func fillWithAccessFile(s *subject, n int) {
	fillWithUsers(s, 1)
	var roles, users strings.Builder
	for i := range n {
		name := fmt.Sprint("team-", i)
		fmt.Fprintf(&roles, "  %s: [{prefix: /%[1]s/, access: readwrite}, {key: /motd, access: read}]\n", name)
		fmt.Fprintf(&users, "  %s: {roles: [%[1]s], password-file: %[1]s.password}\n", name)
		check(os.WriteFile(s.inFolder("DIR/"+name+".password"), []byte(name), 0o600))
	}
	check(os.WriteFile(s.inFolder(accessFile), []byte("roles:\n"+roles.String()+"users:\n"+users.String()), 0o600))
}

func applyWithoutChange(s *subject, n int) {
	s.runUntimed(applyAccess)
	before := must(s.AuthStatus(s.ctx)).AuthRevision
	reading(func(s *subject) { s.runTool("", s.setstoneTool(applyAccess)...) })(s, n)
	if after := must(s.AuthStatus(s.ctx)).AuthRevision; after != before {
		check(fmt.Errorf("the same file has raised the auth revision from %d to %d", before, after))
	}
}
