//go:build unix

package sqltest

// Postgres starts a PostgreSQL server. The caller must import a driver named "pgx".
func Postgres() (*Server, error) {
	return start(program{
		packages: "postgresql",
		binDir:   "/usr/lib/postgresql/*/bin",
		driver:   "pgx",
		dsn:      PostgresDSN,
		initArgs: func(dir string) []string {
			return []string{"initdb", "-D", dir + "/data", "-U", "postgres", "-A", "trust", "--no-sync", "-E", "UTF8"}
		},
		serveArgs: func(dir, port string) []string {
			return []string{
				"postgres", "-D", dir + "/data", "-p", port, "-c", "listen_addresses=127.0.0.1",
				"-c", "unix_socket_directories=", "-c", "shared_buffers=64MB", "-c", "max_connections=200",
				"-c", "autovacuum_max_workers=1", "-c", "max_wal_size=256MB",
			}
		},
	})
}

// PostgresDSN returns the connection string of the PostgreSQL server at addr, for the driver "pgx".
func PostgresDSN(addr string) string {
	return "postgres://postgres@" + addr + "/postgres?sslmode=disable"
}

// MariaDB starts a MariaDB server. The caller must import a driver named "mysql".
func MariaDB() (*Server, error) {
	return start(program{
		packages: "mariadb-server-core mariadb-client-core",
		binDir:   "/usr/sbin",
		driver:   "mysql",
		dsn:      MariaDSN,
		initArgs: func(dir string) []string {
			return []string{
				"mariadb-install-db", "--no-defaults", "--datadir=" + dir + "/data",
				"--auth-root-authentication-method=normal", "--innodb-log-file-size=16M",
			}
		},
		serveArgs: func(dir, port string) []string {
			return []string{
				"mariadbd", "--no-defaults", "--datadir=" + dir + "/data", "--bind-address=127.0.0.1", "--port=" + port,
				"--socket=" + dir + "/socket", "--pid-file=" + dir + "/pid", "--innodb-buffer-pool-size=64M",
				"--innodb-log-file-size=16M", "--max-connections=200", "--performance-schema=OFF",
			}
		},
	})
}

// MariaDSN returns the connection string of the MariaDB server at addr, for the driver "mysql".
func MariaDSN(addr string) string { return "root@tcp(" + addr + ")/test" }
