package main

import (
	"fmt"
	"math/bits"
	"os"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Each user has a role of the same name, and that name as its password.
const rootUser, appUser = "root", "app"

// Setstone allows a role 1,024 permissions, and one row adds another.
const rolePermissions = 1000

// userFixtures returns the rows with authentication.
func userFixtures() []fixture {
	return []fixture{
		{unit: "permissions", small: 5, large: 500, fit: atMost(rolePermissions), fill: fillWithUsers, rows: []widthRow{
			{"token-get", fixedJob, asApp(reading(getFirstKey))},
			{"token-put", fixedJob, asApp(writing(func(s *subject) { s.put(filledKey(0), "1") }))},
			{"token-txn", growingJob, asApp(compareAndPutAll)},
			{"token-json-get", fixedJob, func(s *subject, _ int) {
				s.webToken = must(s.Authenticate(s.ctx, appUser, appUser)).Token
				s.timeReads(func() int { return s.getJSON(filledKey(0)) })
			}},
			{"role-get", growingJob, reading(func(s *subject) { must(s.RoleGet(s.ctx, appUser)) })},
			{"role-grant-revoke", fixedJob, writing(func(s *subject) {
				s.permitApp("/x/")
				must(s.RoleRevokePermission(s.ctx, appUser, "/x/", "/x/~"))
			})},
		}},
		{unit: "users", small: 20, large: 200, fill: fillWithManyUsers, rows: []widthRow{
			{"user-list", growingJob, func(s *subject, _ int) { s.timeReads(func() int { return len(must(s.UserList(s.ctx)).Users) }) }},
			{"user-add-delete", fixedJob, writing(func(s *subject) {
				must(s.UserAdd(s.ctx, "new", "new"))
				must(s.UserDelete(s.ctx, "new"))
			})},
			{"cmd-reset-root", fixedJob, resetRoot},
		}},
		accessFileFixture(),
		bcryptFixture(),
		tokenFixture(hmacTokens),
		tokenFixture(ecdsaTokens),
		tokenFixture(rsaTokens),
		{unit: "callers", small: 1, large: 16, configure: withMutualTLS, fill: fillWithUsers, rows: []widthRow{
			{"certificate-get", growingJob, asApp(getAtOnce)},
			{"certificate-connect", growingJob, asApp(connectAtOnce)},
		}},
	}
}

func bcryptFixture() fixture {
	cost := func(rounds int) int { return bits.Len(uint(rounds)) - 1 }
	return fixture{
		unit: "rounds of bcrypt", small: 16, large: 1024,
		fit: func(n int) int { return 1 << cost(n) },
		configure: func(config *clusterConfig, n int) {
			config.flags = append(config.flags, "--bcrypt-cost", fmt.Sprint(cost(n)))
		},
		fill: func(s *subject, _ int) { fillWithUsers(s, 1) },
		rows: []widthRow{{"login", growingJob, reading(logIn)}},
	}
}

func tokenFixture(method tokenMethod) fixture {
	name := "jwt-" + strings.ToLower(string(method))
	return fixture{
		unit: "callers", small: 1, large: 16,
		configure: func(config *clusterConfig, _ int) { config.tokenMethod = method },
		fill:      fillWithUsers,
		rows: []widthRow{
			{name + "-login", fixedJob, reading(logIn)},
			{name + "-get", growingJob, asApp(getAtOnce)},
		},
	}
}

func withMutualTLS(config *clusterConfig, _ int) { config.secure, config.mutualTLS = true, true }

// fillWithUsers writes n keys, gives appUser a permission for each, and turns authentication on. The subject's
// client becomes root.
func fillWithUsers(s *subject, n int) {
	fillOnce(s, n)
	for _, name := range []string{rootUser, appUser} {
		must(s.RoleAdd(s.ctx, name))
		must(s.UserAdd(s.ctx, name, name))
		must(s.UserGrantRole(s.ctx, name, name))
		if s.cluster.mutualTLS {
			check(s.cluster.authority.issue(name, ecdsaKey))
		}
	}
	s.together(n, 16, func(i int) { s.permitApp(filledKey(i)) })
	must(s.AuthEnable(s.ctx))
	s.cluster.access = s.accessAs(rootUser)
	s.reconnect()
}

func fillWithManyUsers(s *subject, n int) {
	fillWithUsers(s, 10)
	for i := range n {
		name := fmt.Sprint("user-", i)
		must(s.UserAddWithOptions(s.ctx, name, "", &clientv3.UserAddOptions{NoPassword: true}))
		must(s.UserGrantRole(s.ctx, name, appUser))
	}
}

func (s *subject) permitApp(prefix string) {
	must(s.RoleGrantPermission(s.ctx, appUser, prefix, prefix+"~", clientv3.PermissionType(clientv3.PermReadWrite)))
}

// accessAs identifies a user by a certificate if the member asks for one, and otherwise by a password.
func (s *subject) accessAs(user string) access {
	a := s.cluster.access
	if s.cluster.mutualTLS {
		a.Certificate, a.Key = s.cluster.authority.files(user)
	} else {
		a.User, a.Password = user, user
	}
	return a
}

// asApp runs a script as appUser, on a connection that has made its first call.
func asApp(run script) script {
	return func(s *subject, n int) {
		rootAccess, appAccess := s.cluster.access, s.accessAs(appUser)
		app := must(appAccess.connect(s.member.client))
		defer app.Close()
		s.Client, s.cluster.access = app, appAccess
		defer func() { s.Client, s.cluster.access = s.cluster.admin, rootAccess }()
		getFirstKey(s)
		run(s, n)
	}
}

func getFirstKey(s *subject) { s.get(filledKey(0)) }

func getAtOnce(s *subject, n int) {
	s.timeReads(func() int { return s.together(n, n, func(int) { getFirstKey(s) }) })
}

func logIn(s *subject) {
	must(pb.NewAuthClient(s.ActiveConnection()).Authenticate(s.ctx, &pb.AuthenticateRequest{Name: appUser, Password: appUser}))
}

// resetRoot gives root its password again. The other contenders need a login for that.
func resetRoot(s *subject, _ int) {
	words := s.etcdTool("etcdctl user passwd " + rootUser + " --interactive=false" + asRoot)
	if s.contender == setstoneContender {
		check(os.WriteFile(s.inFolder("DIR/password"), []byte(rootUser), 0o600))
		words = s.setstoneTool("user reset-root --bcrypt-cost 4 --password-file DIR/password --data-dir DIR/" + s.member.name)
	}
	s.timeWrites(func() int { s.runTool(rootUser+"\n", words...); return 0 })
}
