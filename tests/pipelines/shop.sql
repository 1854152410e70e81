-- Debezium gives each type of a date, a time or a decimal here another logical type.
CREATE TABLE orders (
    id int PRIMARY KEY, card text, price numeric(20, 2), rate numeric, due date, opens time(6),
    placed timestamp(6), paid timestamp(3), shipped timestamptz
);
CREATE PUBLICATION dbz_publication FOR TABLE orders;

-- What Debezium must report.
CREATE TABLE history (number int PRIMARY KEY, op text, id int, card text, tx bigint DEFAULT txid_current());

-- Of five changes, three insert a row, one updates a row, and one deletes a row.
CREATE FUNCTION change(n int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    moment timestamp := timestamp '2024-02-27 22:00' + n * interval '3671.000123 seconds';
BEGIN
    CASE n % 5
    WHEN 4 THEN
        UPDATE orders SET card = 'card-' || n, price = -price, shipped = moment WHERE id = n - 3;
        INSERT INTO history VALUES (n, 'u', n - 3, 'card-' || n);
    WHEN 0 THEN
        DELETE FROM orders WHERE id = n - 3;
        INSERT INTO history VALUES (n, 'd', n - 3, NULL);
    ELSE
        -- Prices have more digits than a double holds. The first dates lie before 1970.
        INSERT INTO orders VALUES (n, 'card-' || n, 1000000000000000 + n * 1.01, round(n / 7.0, n % 4),
            date '1969-10-01' + n * 17, moment::time, moment, moment + n * interval '1 second', NULL);
        INSERT INTO history VALUES (n, 'c', n, 'card-' || n);
    END CASE;
END $$;
