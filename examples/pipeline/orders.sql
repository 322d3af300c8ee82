\set ON_ERROR_STOP on

CREATE TABLE orders (
  id     serial PRIMARY KEY,
  shop   text NOT NULL,
  amount numeric(12, 2) NOT NULL,
  status text NOT NULL
);

INSERT INTO orders (shop, amount, status) VALUES
  ('berlin', 19.99, 'paid'),
  ('berlin', 5.01, 'paid'),
  ('paris', 120.50, 'paid'),
  ('paris', 42.10, 'open');
