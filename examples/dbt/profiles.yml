odradek:
  target: local
  outputs:
    local:
      type: postgres
      host: 127.0.0.1
      port: "{{ env_var('PGPORT', '5433') | as_number }}"
      user: dbt
      password: ""
      dbname: standard
      schema: public
      threads: 4
