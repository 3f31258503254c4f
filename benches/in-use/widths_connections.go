package main

import (
	"crypto/tls"
	"net/http"
)

// connectionFixtures returns the rows of new connections and of TLS.
func connectionFixtures() []fixture {
	return []fixture{
		{unit: "callers", small: 1, large: 16, rows: []widthRow{
			{"connect", growingJob, connectAtOnce},
			{"connect-json", growingJob, connectingToGateway(0)},
		}},
		{unit: "callers", small: 1, large: 16, configure: withTLS(ecdsaKey), rows: []widthRow{
			{"tls-connect", growingJob, connectAtOnce},
			{"tls-connect-json", growingJob, connectingToGateway(tls.VersionTLS13)},
			{"tls-12-connect-json", growingJob, connectingToGateway(tls.VersionTLS12)},
			{"tls-get-1-mib", growingJob, func(s *subject, n int) {
				s.put("large", noiseValue(0, 1<<20))
				s.settle(etcdCommitPause)
				s.timeReads(func() int { return s.together(n, n, func(int) { s.get("large") }) })
			}},
		}},
		{unit: "callers", small: 1, large: 16, configure: withTLS(rsaKey), rows: []widthRow{
			{"tls-rsa-connect", growingJob, connectAtOnce},
		}},
	}
}

func withTLS(kind keyKind) func(*clusterConfig, int) {
	return func(config *clusterConfig, _ int) { config.secure, config.certificateKey = true, kind }
}

// connectAtOnce makes one call on each of n new connections.
func connectAtOnce(s *subject, n int) {
	s.timeReads(func() int {
		return s.together(n, n, func(int) {
			client := must(s.cluster.access.connect(s.member.client))
			defer client.Close()
			must(client.Get(s.ctx, filledKey(0)))
		})
	})
}

// connectingToGateway makes one call on each of n new HTTP connections. The version matters only with TLS.
func connectingToGateway(tlsVersion uint16) script {
	return func(s *subject, n int) {
		secured := must(s.cluster.access.tlsConfig())
		if secured != nil {
			secured.MaxVersion = tlsVersion
		}
		pooled := s.web
		defer func() { s.web = pooled }()
		s.web = &http.Client{Transport: &http.Transport{TLSClientConfig: secured, DisableKeepAlives: true}}
		s.timeReads(func() int { return s.together(n, n, func(int) { s.getJSON("none") }) })
	}
}
