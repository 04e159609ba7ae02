terraform {
  required_providers {
    # conda-forge installs cyrilgdn/postgresql under this name.
    postgresql = { source = "registry.terraform.io/hashicorp/postgresql" }
  }
}

variable "changed" {
  type    = bool
  default = false
}

# The address and the login come from PGHOST, PGPORT, PGUSER and PGPASSWORD.
provider "postgresql" {
  database = "clusterd"
  sslmode  = "require"
}

resource "postgresql_role" "staff" {
  name = "staff"
}

resource "postgresql_role" "app" {
  name              = "app"
  login             = true
  password          = var.changed ? "second password" : "first password"
  connection_limit  = var.changed ? 20 : 10
  roles             = var.changed ? [] : [postgresql_role.staff.name]
  search_path       = ["sales"]
  statement_timeout = 30000
}

resource "postgresql_database" "shop" {
  name  = "shop"
  owner = var.changed ? postgresql_role.staff.name : "clusterd"
}

resource "postgresql_schema" "sales" {
  name         = "sales"
  database     = postgresql_database.shop.name
  owner        = postgresql_role.staff.name
  drop_cascade = true
}

resource "postgresql_schema" "renamed" {
  name     = var.changed ? "archive" : "drafts"
  database = postgresql_database.shop.name
}

resource "postgresql_grant" "database" {
  role        = postgresql_role.app.name
  database    = postgresql_database.shop.name
  object_type = "database"
  privileges  = ["CONNECT", "CREATE"]
}

resource "postgresql_grant" "schema" {
  role        = postgresql_role.app.name
  database    = postgresql_database.shop.name
  schema      = postgresql_schema.sales.name
  object_type = "schema"
  privileges  = ["USAGE"]
}

resource "postgresql_grant" "tables" {
  role        = postgresql_role.app.name
  database    = postgresql_database.shop.name
  schema      = postgresql_schema.sales.name
  object_type = "table"
  privileges  = var.changed ? ["SELECT", "INSERT"] : ["SELECT"]
}

resource "postgresql_default_privileges" "tables" {
  role        = postgresql_role.app.name
  owner       = "clusterd"
  database    = postgresql_database.shop.name
  schema      = postgresql_schema.sales.name
  object_type = "table"
  privileges  = ["SELECT"]
}
