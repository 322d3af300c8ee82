sources:
  - name: kafka
    schema: public
    tables:
      - name: orders
        description: A JSON topic, which needs no declaration.
        columns:
          - name: id
            data_tests: [unique, not_null]

models:
  - name: revenue
    description: Revenue per shop, which Odradek updates with every order.
    columns:
      - name: shop
        data_tests:
          - relationships:
              arguments: {to: "ref('order_counts')", field: shop}
      - name: country
        data_tests:
          - accepted_values:
              arguments: {values: [DE, NG, JP]}
